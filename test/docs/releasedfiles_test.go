//go:build linux

package docs

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// loading returns the commands that have a server check a configuration. It must know every key.
func loading(server, text string) string {
	return writing("file.conf", text) + server + " --strict-config -c file.conf -p"
}

const twoMasters = `export NAMESRV_ADDR=127.0.0.1:9876
mkdir bucket
printf 'mappedFileSizeCommitLog=64M\ntieredStoreFilePath=%s/bucket\n' $PWD | tee a.conf > b.conf
mqbroker -c a.conf --brokerName=broker-a --with-namesrv > a.log 2>&1 &
mqbroker -c b.conf --brokerName=broker-b --listenPort=20911 --grpcServerPort=0 --storePathRootDir=$PWD/b > b.log 2>&1 &
until [ $(mqadmin clusterList | grep -c ' broker-[ab] ') = 2 ]; do sleep 0.1; done
`

// files gives each shipped file, and each file in the manual, to the program that reads it.
func (v *verdicts) files(t *testing.T, r *release) {
	try := v.host(t, r, twoMasters+"echo 12345678 > shop.txt; mkdir -p etc/chart etc/secret")
	for _, path := range r.find(t, `^(deploy/)?conf/`) {
		server := "mqbroker"
		if strings.Contains(path, "namesrv") {
			server = "mqnamesrv"
		}
		try(path, loading(server, r.read(t, path)))
	}
	r.tryServices(t, try)

	chart, err := filepath.Abs(today + "/deploy/helm/rmq")
	require.NoError(t, err)
	render := func(what, values string) {
		if helm := os.Getenv("RMQ_HELM"); helm != "" {
			try(what, writing("values.yaml", values)+fmt.Sprintf("%q template rmq %q --set image.tag=latest -f values.yaml", helm, chart))
		}
	}
	render("the chart's values.yaml", r.read(t, "deploy/helm/rmq/values.yaml"))
	for _, e := range r.excerpts(t, "properties", "yaml", "json") {
		firstLine, _, _ := strings.Cut(e.text, "\n")
		switch what := e.page + ": " + firstLine; {
		case e.language == "properties":
			try(what, loading("mqbroker", e.text))
		case e.page == "docs/KUBERNETES.md":
			render(what, e.text)
		default:
			try(what, writing("file.yaml", e.text)+"mqadmin apply -c DefaultCluster -f file.yaml")
		}
	}

	known := exported(t)
	for _, path := range r.find(t, `^deploy/monitoring/`) {
		for _, m := range promQL.FindAllStringSubmatch(r.read(t, path), -1) {
			if v.first(m[1]) {
				v.judge(t, r, path, checkExpression(known, m[1]))
			}
		}
	}
}

var (
	promQL     = regexp.MustCompile(`\bexpr"?: (.+)`)
	execStart  = regexp.MustCompile(`(?m)^ExecStart=/usr/bin/(.+)`)
	podCommand = regexp.MustCompile(`command: \[(mq(?:broker|namesrv), .+)\]`)
)

// tryServices checks the command lines of systemd, Compose and Kubernetes, each with its files.
func (r *release) tryServices(t *testing.T, try func(what, script string)) {
	t.Helper()
	local := strings.NewReplacer("/etc/rmq", "etc", ", ", " ").Replace
	var packaged string
	for _, path := range r.find(t, `^deploy/conf/`) {
		packaged += writing("etc/"+filepath.Base(path), r.read(t, path))
	}
	for _, path := range r.find(t, `\.service$`) {
		try(path, packaged+local(execStart.FindStringSubmatch(r.read(t, path))[1])+" -p")
	}

	var compose struct {
		Services map[string]struct{ Command []string }
	}
	require.NoError(t, yaml.Unmarshal([]byte(r.read(t, "deploy/compose.yaml")), &compose))
	for name, service := range compose.Services {
		try("deploy/compose.yaml: "+name, packaged+local(strings.Join(service.Command, " "))+" -p")
	}

	manifests := r.read(t, "deploy/k8s/raft.yaml")
	key, secret, _ := strings.Cut(nodeSecretLine, "=")
	mounted := writing("etc/secret/"+key, secret)
	for in := yaml.NewDecoder(strings.NewReader(manifests)); ; {
		var object struct{ Data map[string]string }
		err := in.Decode(&object)
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		for _, name := range slices.Sorted(maps.Keys(object.Data)) {
			mounted += writing("etc/chart/"+name, object.Data[name])
		}
	}
	commands := podCommand.FindAllStringSubmatch(manifests, -1)
	require.NotEmpty(t, commands)
	for _, m := range commands {
		for _, pod := range []string{"rmq-0", "rmq-1", "rmq-2"} {
			command := strings.ReplaceAll(local(m[1]), "$(POD_NAME)", pod)
			try("deploy/k8s/raft.yaml: "+command, mounted+command+" -p")
		}
	}
}

const keysPath = "docs/reference/keys.md"

// documentedKey is a key in the reference of a release.
type documentedKey struct {
	server, section, name string
	preset                string   // its default; "" unless that is a literal
	choices               []string // nil unless the values are a list of words
}

var (
	literal = regexp.MustCompile("^`([^`$~]+)`$")
	choices = regexp.MustCompile("^(empty|`[\\w:-]+`)(, `[\\w:-]+`)+$")
)

func (r *release) documentedKeys(t *testing.T) (all []documentedKey) {
	t.Helper()
	var server, section string
	for line := range strings.Lines(r.read(t, keysPath)) {
		mark, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch mark {
		case "##":
			server = rest
		case "###":
			section = rest
		case "|":
			cells := strings.Split(strings.TrimSuffix(rest, " |"), " | ")
			for _, name := range spans(cells[0]) {
				k := documentedKey{server: server, section: section, name: name}
				if len(cells) == 5 && literal.MatchString(cells[2]) {
					k.preset = spans(cells[2])[0]
				}
				if len(cells) == 5 && choices.MatchString(cells[4]) {
					k.choices = spans(cells[4])
				}
				all = append(all, k)
			}
		}
	}
	require.NotEmpty(t, all)
	return all
}

const certificates = "tls.server.certPath=/c\ntls.server.keyPath=/k\ntls.server.trustCertPath=/ca"

// companions are the keys that a key has needed since 1.0. Unlike [prerequisites], they do not follow today's programs.
var companions = map[string]string{
	"authenticationEnabled":       nodeSecretLine,
	"authorizationEnabled":        nodeSecretLine + "\nauthenticationEnabled=true",
	"tls.test.mode.enable":        certificates,
	"tls.server.need.client.auth": certificates + "\ntls.server.mode=enforcing",
	"tls.server.authClient":       certificates + "\ntls.server.mode=enforcing\ntls.server.need.client.auth=require",
	"brokerRole":                  "brokerId=1",
	"minInSyncReplicas":           "inSyncReplicas=2",
	"objectStoreEncryption":       "objectStoreEndpoint=http://127.0.0.1:1\nobjectStoreBucket=b",
	"enableDLegerCommitLog":       "dLegerGroup=g\ndLegerPeers=n0-127.0.0.1:1\ndLegerSelfId=n0",
}

// keys checks that each key of the reference is known, keeps its default, and takes the values that the manual gives it.
func (v *verdicts) keys(t *testing.T, r *release) {
	const ignored = "Ignored keys"
	try := v.host(t, r, "export NAMESRV_ADDR=127.0.0.1:9876")
	for _, server := range []string{"mqbroker", "mqnamesrv"} {
		const mutual = "\ntls.server.mode=enforcing\ntls.server.need.client.auth=require\ntls.server.authClient=true"
		try(server+" with mutual TLS", loading(server, certificates+mutual))
	}
	inline := r.excerpts(t, "inline")
	current := (&release{root: today}).documentedKeys(t) // TestReference compares them with the programs
	for _, k := range r.documentedKeys(t) {
		set := func(page, value string) {
			line := k.name + "=" + value
			try(page+": "+k.server+" "+line, loading(k.server, companions[k.name]+"\n"+line))
		}
		at := slices.IndexFunc(current, func(now documentedKey) bool { return now.server == k.server && now.name == k.name })
		var err error
		switch {
		case at < 0:
			err = errors.New("the key is gone")
		case k.preset != "" && k.preset != current[at].preset:
			err = fmt.Errorf("the default was %q, and is %q", k.preset, current[at].preset)
		case k.section != ignored && current[at].section == ignored:
			err = errors.New("the key has no effect any more")
		case k.section == ignored && current[at].preset == "false":
			set(keysPath, "true") // a leftover that did no harm
		}
		if v.first(fmt.Sprint(k)) {
			v.judge(t, r, keysPath+": "+k.server+" "+k.name, err)
		}

		for _, value := range k.choices {
			if value != k.preset {
				set(keysPath, value)
			}
		}
		for _, e := range inline {
			// The manual names values of unsupported features because they are rejected.
			if value, ok := strings.CutPrefix(e.text, k.name+"="); ok && k.section != "Unsupported features" {
				set(e.page, strings.ReplaceAll(value, ", ", "\n")) // a report lists several keys
			}
		}
	}
}
