package config_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
)

// Proves that a value means what its user sees, whatever keyboard or web page it is from, and that a doubtful one is named.
func TestTyped(t *testing.T) {
	for text, want := range map[string]string{
		"\u00a0listenPort=80":           "listenPort=80",
		"listen\u200bPort=80":           "listenPort=80",
		"ｌｉｓｔｅｎＰｏｒｔ＝８０":                 "listenPort=80|read as 80: it has ８ (U+FF18) instead of 8",
		"listenPort=80\u00a0\u200b":     "listenPort=80",
		"listenPort=80 # for the web":   "listenPort=80",
		"listenPort=80\t// for the web": "listenPort=80",
		"peers=a:1；b:2，":                "peers=a:1;b:2,|read as a:1;b:2,: it has ； (U+FF1B) instead of ;",
		"peers=n0–a:1;n1—b:2":           "peers=n0-a:1;n1-b:2|read as n0-a:1;n1-b:2: it has – (U+2013) instead of -",
		"role=“SLAVE”":                  "role=SLAVE|the quotes round SLAVE are dropped",
		"name=“broker–a”":               "name=broker-a|the quotes round broker–a are dropped|read as broker-a: it has – (U+2013) instead of -",
		"name=broker a":                 "name=broker a",
		"name=broker\u3000a":            "name=broker a|read as broker a: it has U+3000 instead of a blank",
		"name=集群（一）":                    "name=集群（一）",
		"name=/data/big–disk":           "name=/data/big–disk|it has – (U+2013) instead of -",
		"name=/data/rmq # the big disk": "name=/data/rmq",
		"name=/data/rmq//x":             "name=/data/rmq//x",
		"name=a#b":                      "name=a#b",
		`name=a \# b`:                   "name=a # b",
		`name="a # b" # c`:              "name=a # b|the quotes round a # b are dropped",
		`name={"password":"a # b"} # c`: `name={"password":"a # b"}`,
		"name= # none":                  "name=",
		"derivedName=x\nname=é # \xe9":  "name=é",
	} {
		v, notices, err := loadText(t, text)
		require.NoError(t, err, text)
		require.NoError(t, v.Understood())
		got, _, _ := strings.Cut(want, "=")
		value, ok := v.Text(got)
		require.True(t, ok)
		got += "=" + value
		for _, n := range notices {
			if n.Text != "needs root" {
				got += "|" + n.Text
			}
		}
		require.Equal(t, want, got, text)
		// What is printed gives the same values.
		again, _, err := loadText(t, string(v.Append(nil, false)))
		require.NoError(t, err)
		require.Equal(t, *v.Get(), *again.Get(), text)
		again, _, err = loadText(t, string(v.AppendText(nil, false)))
		require.NoError(t, err)
		require.Equal(t, *v.Get(), *again.Get(), text)
	}
	_, _, err := loadText(t, "role=主\u0007")
	require.ErrorContains(t, err, `role is 主\u0007: use`)
}

// Proves that a file of which nothing was understood is told from one with an unknown key.
func TestUnderstood(t *testing.T) {
	for text, want := range map[string]string{
		"":                      "",
		"# nothing":             "",
		"listenPort=1\nother=2": "",
		"ghostEnable=true":      "",
		"oldName=x":             "",
		"broker:\n  port: 1\n":  "a.conf:1: broker: unknown key, and so are all others: this is not a configuration file for this program, or it is written in another form than key=value",
		"[broker]\n1 name=x":    "a.conf:1: [broker]: unknown key, and so are all others: this is not a configuration file for this program, or it is written in another form than key=value",
	} {
		v, _, err := loadText(t, text)
		require.NoError(t, err)
		if err = v.Understood(); want == "" {
			require.NoError(t, err, text)
		} else {
			require.EqualError(t, err, want)
		}
	}
}

// Proves that the files of an earlier release and of Apache's broker are found where their reading of the path has put them, that a
// new path is the one that the user sees, and that two candidates are refused.
func TestPathsOfBefore(t *testing.T) {
	const misread = "\u00e6\u0095\u00b0" // 数 as Latin-1
	for _, c := range []struct{ name, there, path, want, notice string }{
		{"new", "", "$D/数", "$D/数", ""},
		{"misread", "$D/" + misread, "$D/数", "$D/" + misread, "is used, as earlier releases read this line: stop the program and move that to $D/数"},
		{"both", "$D/数 $D/" + misread, "$D/数", "$D/数", ""},
		{"a comment", "$D/rmq", "$D/rmq # big", "$D/rmq", ""},
		{"a name with a comment", "$D/rmq_#_big", "$D/rmq # big", "$D/rmq # big", "$D/rmq # big is used, as earlier releases read this line: stop the program and move that to $D/rmq"},
		{"home, new", "", "~/s", "$H/s", "~ is the home directory: $H/s begins empty; Apache's broker would use $D/~/s"},
		{"home", "$H/s", "~/s/log", "$H/s/log", ""},
		{"Apache's", "$D/~/s", "~/s/log", "$D/~/s/log", "$D/~/s/log is used, as by Apache's broker: write the path out"},
		{"two", "$D/~/s $H/s", "~/s", "", "name is ~/s: it may be $D/~/s, where Apache's broker looks, or $H/s: write out which it is"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, home := t.TempDir(), t.TempDir()
			t.Chdir(dir)
			t.Setenv("HOME", home)
			places := strings.NewReplacer("$D", dir, "$H", home)
			for _, name := range strings.Fields(c.there) {
				require.NoError(t, os.MkdirAll(places.Replace(strings.ReplaceAll(name, "_", " ")), 0o755))
			}
			file, err := config.FileSettings("a.conf", []byte("name="+places.Replace(c.path)))
			require.NoError(t, err)
			v, notices, err := sampleKeysWithPath().Load(sampleDefaults(), true, file)
			if c.want == "" {
				require.ErrorContains(t, err, places.Replace(c.notice))
				return
			}
			require.NoError(t, err)
			require.Equal(t, places.Replace(c.want), v.Get().Name)
			require.Contains(t, strings.Join(words(notices), "|"), places.Replace(c.notice))
			require.Equal(t, c.notice == "", len(notices) == 0, "%v", notices)
			next, _, _, err := v.Update([]config.Setting{{Key: "waitMills", Value: "1", From: "update"}})
			require.NoError(t, err)
			require.Equal(t, v.Get().Name, next.Get().Name)
		})
	}
	v, notices, err := sampleKeysWithPath().Load(sampleDefaults(), true, []config.Setting{{Key: "name", Value: "~/s", From: config.FromFlag("name")}})
	require.NoError(t, err)
	require.Empty(t, notices)
	require.Equal(t, filepath.Join(os.Getenv("HOME"), "s"), v.Get().Name, "a shell leaves it in --name=~/s")
}

func sampleKeysWithPath() *config.Keys[sample] {
	return config.KeysOf(config.Spec[sample]{Complete: func(v *sample, r *config.Review) { r.Absolute("name", &v.Name) }})
}

// Proves that two quotes are an empty value, and that a single one stays.
func TestCleanQuotesAlone(t *testing.T) {
	require.Empty(t, config.Clean(`""`))
	require.Empty(t, config.Clean(`“”`))
	require.Equal(t, `"`, config.Clean(`"`))
}
