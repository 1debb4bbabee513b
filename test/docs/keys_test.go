package docs

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/conf"
	"rmq/internal/lab/labtest"
	"rmq/internal/namesrv"
	"rmq/internal/server/daemon/keyhelp"
)

// program is a server, as far as the page of keys needs it.
type program struct {
	name  string // in the file of evidence
	known []config.Known
	help  keyhelp.Reference
	load  func(text string) (keyValues, error)
}

type keyValues interface {
	Text(key string) (text string, ok bool)
}

func keyPrograms() []program {
	const noTLSFile = "tls.config.file=\n" // a file of this machine would change the keys of TLS
	env := func(name string) string { return map[string]string{"HOME": "/reader"}[name] }
	return []program{
		{
			name:  "broker",
			known: conf.KnownKeys(),
			help:  keyhelp.Broker(conf.KnownKeys()),
			load: func(text string) (keyValues, error) {
				s, _, err := conf.LoadConfig(conf.LoadOptions{
					Text:    []byte(noTLSFile + text),
					Getenv:  env,
					LocalIP: func() string { return "127.0.0.1" },
				})
				return s, err
			},
		},
		{
			name:  "namesrv",
			known: namesrv.KnownKeys(),
			help:  keyhelp.NameServer(namesrv.KnownKeys()),
			load: func(text string) (keyValues, error) {
				s, _, err := namesrv.LoadConfig(namesrv.LoadOptions{Text: []byte(noTLSFile + text), Getenv: env})
				return s, err
			},
		},
	}
}

func (p program) described() []keyhelp.Key {
	var all []keyhelp.Key
	for _, section := range p.help.Sections {
		all = append(all, section.Keys...)
	}
	return all
}

// requireTests fails unless the evidence names a test for each key with an effect. An alias may have one too.
func (p program) requireTests(t *testing.T, shown map[string]*evidence) {
	t.Helper()
	for _, k := range p.known {
		name := p.name + "." + k.Name
		e := shown[name]
		if k.Inert != "" || k.Alias != "" && e == nil {
			continue
		}
		require.NotNil(t, e, "%s needs a line with its test in %s", name, evidenceFile)
		require.NotEmpty(t, e.tests, "%s names no test in %s", name, evidenceFile)
		require.Empty(t, e.why, "%s: describe its limits in internal/server/daemon/keyhelp", name)
		e.used = true
	}
}

func keysPage(t *testing.T, shown map[string]*evidence) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("# Configuration keys\n\n" + generated +
		"`--help-all` of [mqbroker](#mqbroker) and [mqnamesrv](#mqnamesrv) prints the same text.\n\n" +
		"Every key is also a flag: `--listen-port=10911` and `--listenPort=10911` set `listenPort`.\n" +
		"A key of Apache keeps its meaning and its unit, unless its row names a difference.\n" +
		"A key marked *live* takes effect [without a restart](../OPERATIONS.md#configuration).\n" +
		keyhelp.AboutSizes + "\n")
	for _, p := range keyPrograms() {
		require.NoError(t, p.help.Gaps, "describe the keys of mq%s in internal/server/daemon/keyhelp", p.name)
		p.requireTests(t, shown)

		fmt.Fprintf(&b, "\n## mq%s\n", p.name)
		for _, section := range p.help.Sections {
			fmt.Fprintf(&b, "\n### %s\n\n", section.Title)
			table(&b, []string{"Key", "Meaning", "Default", "Unit", "Values"}, keyRows(section))
		}

		var rows [][]string
		for _, group := range p.help.Ignored {
			rows = append(rows, []string{strings.Join(quoted(group.Keys), ", "), group.Why})
		}
		fmt.Fprintf(&b, "\n### Ignored keys\n\n%s\n\n", keyhelp.AboutIgnored)
		table(&b, []string{"Keys", "Why"}, rows)
	}
	return b.String()
}

func keyRows(section keyhelp.Section) [][]string {
	var rows [][]string
	for _, k := range section.Keys {
		name := "`" + k.Name + "`"
		if k.Live {
			name += " (live)"
		}
		rows = append(rows, []string{name, k.Meaning, k.Default, k.Unit, k.Values})
	}
	return rows
}

// Proves that --help-all of the real programs prints every row of the page, and no further key.
func TestKeysInHelp(t *testing.T) {
	labtest.Long(t)
	page, err := os.ReadFile("../../docs/reference/keys.md")
	require.NoError(t, err)
	for _, p := range keyPrograms() {
		out, err := exec.CommandContext(t.Context(), "go", "run", "rmq/cmd/mq"+p.name, "--help-all").CombinedOutput()
		require.NoError(t, err, "%s", out)
		help := strings.Join(strings.Fields(string(out)), " ")

		_, part, found := strings.Cut(string(page), "\n## mq"+p.name+"\n")
		require.True(t, found, p.name)
		part, _, _ = strings.Cut(part, "\n## ")
		keys := 0
		for line := range strings.Lines(part) {
			if !strings.HasPrefix(line, "| `") {
				continue
			}
			want := rowAsHelp(line)
			keys += strings.Count(want, "[default: ")
			if !strings.Contains(help, want) {
				t.Errorf("mq%s --help-all lacks: %s", p.name, want)
			}
		}
		assert.Equal(t, keys, strings.Count(help, "[default: "), "keys of mq%s", p.name)
	}
}

// rowAsHelp returns the words that --help-all has for a row of the page.
func rowAsHelp(row string) string {
	row = strings.ReplaceAll(row, "`", "")
	cells := strings.Split(strings.Trim(row, "| \n"), " | ")
	if len(cells) == 2 { // ignored keys, and why
		return strings.Join(cells, " ")
	}
	text := fmt.Sprintf("%s [default: %s] [unit: %s] [values: %s] %s", cells[0], cells[2], cells[3], cells[4], cells[1])
	return strings.Replace(text, " [unit: ]", "", 1)
}

// Proves that a key that is not set has its documented default.
func TestKeysDefaults(t *testing.T) {
	for _, p := range keyPrograms() {
		unset, err := p.load("")
		require.NoError(t, err)
		for _, k := range p.described() {
			if k.Computed || k.Name == "tls.config.file" { // load overrides that one
				continue
			}
			want, _ := unset.Text(k.Name)
			have := strings.Trim(strings.TrimPrefix(k.Default, "empty"), "`")
			if strings.HasPrefix(k.Unit, config.UnitBytes) {
				size, err := config.ParseSize(have)
				require.NoError(t, err)
				have = fmt.Sprint(size)
			}
			assert.Equal(t, want, have, "%s.%s", p.name, k.Name)
		}
	}
}

// Proves that descriptions refer only to keys that exist.
func TestKeysMentioned(t *testing.T) {
	mention := regexp.MustCompile("`(tls\\.[\\w.]+|[a-z]+[A-Z]\\w*)[`=]")
	exists := map[string]bool{}
	var all []keyhelp.Key
	for _, p := range keyPrograms() {
		all = append(all, p.described()...)
		for _, k := range p.known {
			exists[k.Name] = true
		}
	}
	for _, k := range all {
		for _, m := range mention.FindAllStringSubmatch(k.Meaning+" "+k.Default+" "+k.Values, -1) {
			assert.True(t, exists[m[1]], "%s mentions %s", k.Name, m[1])
		}
	}
}

// prerequisites are the other settings without which some values of a key are rejected.
var prerequisites = map[string]string{
	"authenticationEnabled":       nodeSecretLine,
	"authorizationEnabled":        nodeSecretLine + "\nauthenticationEnabled=true",
	"tls.test.mode.enable":        "tls.server.mode=disabled",
	"tls.server.need.client.auth": "tls.server.mode=enforcing\ntls.server.certPath=/c\ntls.server.keyPath=/k\ntls.server.trustCertPath=/ca",
	"tls.server.authClient":       "tls.server.mode=disabled",
	"brokerRole":                  "brokerId=1",
	"minInSyncReplicas":           "inSyncReplicas=64",
	"objectStoreEncryption":       "objectStoreEndpoint=http://127.0.0.1:1\nobjectStoreBucket=b",
	"enableDLegerCommitLog":       "dLegerGroup=g\ndLegerPeers=n0-127.0.0.1:1\ndLegerSelfId=n0",
}

const nodeSecretLine = `innerClientAuthenticationCredentials={"accessKey":"a","secretKey":"b"}`

// Proves that a configuration loads with each documented choice and limit, and not with the values just outside.
func TestKeysValues(t *testing.T) {
	for _, p := range keyPrograms() {
		for _, k := range p.known {
			load := func(value any) error {
				_, err := p.load(fmt.Sprintf("%s\n%s=%v", prerequisites[k.Name], k.Name, value))
				return err
			}
			valid, invalid := probeValues(k)
			for _, value := range valid {
				require.NoError(t, load(value), "%s.%s=%v", p.name, k.Name, value)
			}
			for _, value := range invalid {
				require.ErrorContains(t, load(value), k.Name, "%s.%s=%v", p.name, k.Name, value)
			}
			if k.Rejected != "" {
				require.ErrorContains(t, load(k.Rejected), k.Why)
			}
		}
	}
}

// probeValues returns values on both sides of each limit of k.
func probeValues(k config.Known) (valid, invalid []any) {
	for _, value := range k.Values {
		unavailable := k.Name == "writeMode" && !vfs.CanMap
		rejected := k.Rejected != "" && value == k.Rejected
		if !unavailable && !rejected {
			valid = append(valid, value)
		}
	}
	if k.Values != nil {
		invalid = append(invalid, "other")
	}
	if k.Range == nil {
		return valid, invalid
	}

	if k.Name != "haHousekeepingInterval" { // it must exceed another key with the same minimum
		valid = append(valid, k.Range.Min)
	}
	invalid = append(invalid, k.Range.Min-1)
	if k.Range.Max != config.Unlimited {
		valid = append(valid, k.Range.Max)
		invalid = append(invalid, k.Range.Max+1)
	}
	if k.MinNonZero != 0 {
		valid = append(valid, k.MinNonZero)
		invalid = append(invalid, k.MinNonZero-1)
	}
	if k.MultipleOf != 0 {
		valid = append(valid, k.Range.Min+k.MultipleOf)
		invalid = append(invalid, k.Range.Min+k.MultipleOf/2)
	}
	return valid, invalid
}
