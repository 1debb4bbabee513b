//go:build k8s

package k8s

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"rmq/internal/broker/core/conf"
	"rmq/internal/namesrv"
)

func render(t *testing.T, values string) (string, error) {
	t.Helper()
	helm := filepath.Join(os.Getenv("K8S_HOME"), "conda", "bin", "helm")
	cmd := exec.CommandContext(t.Context(), helm, "template", "shop", "../../deploy/helm/rmq", "--set=image.tag=1", "-f", "-")
	cmd.Stdin = strings.NewReader(values)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

type object struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		Ports []struct {
			Port     int
			NodePort int `yaml:"nodePort"`
		}
		Groups []any
	}
}

func objects(t *testing.T, values string) (all []object) {
	t.Helper()
	out, err := render(t, values)
	require.NoError(t, err, out)
	for in := yaml.NewDecoder(strings.NewReader(out)); ; {
		var o object
		err := in.Decode(&o)
		if errors.Is(err, io.EOF) {
			return all
		}
		require.NoError(t, err)
		all = append(all, o)
	}
}

// Proves that the servers accept each file of the chart in every mode, that values arrive as they were written, and that no
// two Services want the same node port.
func TestChartFiles(t *testing.T) {
	for mode, pods := range map[string]int{"none": 1, "async": 2, "sync": 2, "raft": 3} {
		brokers, nodePorts := 0, map[int]bool{}
		for _, o := range objects(t, `
replication: `+mode+`
groups: 2
users: [{name: shop, secret: shop}]
bucket: {endpoint: "https://s3.example", name: archive, secret: keys, hours: 100}
external: {remoting: {host: mq.example}}
broker: {config: {mappedFileSizeCommitLog: 1073741824, regionId: 'a\b: {c}', autoCreateTopicEnable: false}}
`) {
			for _, p := range o.Spec.Ports {
				require.False(t, p.NodePort != 0 && nodePorts[p.NodePort], "node port %d", p.NodePort)
				nodePorts[p.NodePort] = true
			}
			for name, text := range o.Data {
				switch {
				case name == "namesrv.conf":
					_, _, err := namesrv.LoadConfig(namesrv.LoadOptions{File: name, Text: []byte(text), Strict: true})
					require.NoError(t, err, text)
				case strings.HasSuffix(name, ".conf"):
					text += "\ninnerClientAuthenticationCredentials={\"accessKey\":\"a\",\"secretKey\":\"b\"}"
					s, notices, err := conf.LoadConfig(conf.LoadOptions{File: name, Text: []byte(text), Strict: true})
					require.NoError(t, err, text)
					assert.Empty(t, notices)
					c := s.Get()
					assert.EqualValues(t, 1<<30, c.FileSizeCommitLog)
					assert.Equal(t, `a\b: {c}`, c.RegionID)
					assert.False(t, c.AutoCreateTopic)
					assert.True(t, c.Authorization)
					assert.Equal(t, "archive", c.ObjectStoreBucket)
					if c.BrokerRole != "SLAVE" {
						assert.Equal(t, mode == "sync", c.BrokerRole == "SYNC_MASTER")
					}
					assert.Equal(t, mode == "raft", c.DLeger)
					brokers++
				}
			}
		}
		assert.Equal(t, 2*pods, brokers, mode)
	}
}

// Proves that brokers and the restore get the file with the bucket's keys or token that their configuration names.
func TestChartBucketKeys(t *testing.T) {
	const bucket = `bucket: {endpoint: "https://s3.example", name: archive, restore: true, `
	const identity = `webIdentity: {stsEndpoint: "https://sts.example", roleArn: role, serviceAccount: archiver}`
	for file, values := range map[string]string{"token": identity, "credentials": "secret: keys, reloadKeys: true"} {
		out, _ := render(t, bucket+values+"}")
		assert.NotContains(t, out, "AWS_ACCESS_KEY_ID")
		assert.Equal(t, 2, strings.Count(out, "path: "+file))
		assert.Equal(t, 2, strings.Count(out, "mountPath: /etc/rmq/bucket-keys"))
		assert.Equal(t, file == "token", strings.Count(out, `serviceAccountName: "archiver"`) == 2)
		files := map[string]string{}
		for _, o := range objects(t, bucket+values+"}") {
			maps.Copy(files, o.Data)
		}
		text := files["shop-rmq-0.conf"] + "\ninnerClientAuthenticationCredentials={\"accessKey\":\"a\",\"secretKey\":\"b\"}"
		s, _, err := conf.LoadConfig(conf.LoadOptions{Text: []byte(text), Strict: true})
		require.NoError(t, err)
		assert.Equal(t, "/etc/rmq/bucket-keys/"+file, s.Get().ObjectStoreTokenFile+s.Get().ObjectStoreCredentialsFile)
	}
	for values, want := range map[string]string{
		identity + ", reloadKeys: true":    "use one of them",
		"webIdentity: {serviceAccount: a}": "stsEndpoint is empty",
		"webIdentity: {stsEndpoint: sts}":  "serviceAccount is empty",
	} {
		out, _ := render(t, bucket+values+"}")
		assert.Contains(t, out, want)
	}
}

// Proves that the node ports lead to the name servers' external port and to the brokers' ports for clients, and to nothing
// else; and that a broker has its node port as its external address only.
func TestChartExternal(t *testing.T) {
	for host, external := range map[string]string{"mq.example": "mq.example:31016", "2001:db8::1": "[2001:db8::1]:31016"} {
		ports := map[int]int{}
		files := map[string]string{}
		for _, o := range objects(t, `{replication: sync, external: {remoting: {host: "`+host+`", firstPort: 31000}}}`) {
			maps.Copy(files, o.Data)
			for _, p := range o.Spec.Ports {
				ports[p.NodePort] = p.Port
			}
		}
		delete(ports, 0)
		assert.Equal(t, map[int]int{31000: 9877, 31001: 9877, 31010: 10909, 31012: 10911, 31014: 10909, 31016: 10911}, ports)
		assert.Contains(t, files["namesrv.conf"], "externalListenPort=9877\n")
		for _, line := range []string{"externalAddress=" + external, "brokerIP1=shop-rmq-1.default.svc", "listenPort=10911"} {
			assert.Contains(t, files["shop-rmq-1.conf"], line+"\n")
		}
	}
}

// Proves that the quotas of consumer groups and users reach the file of mqadmin apply.
func TestChartQuotas(t *testing.T) {
	var file string
	for _, o := range objects(t, `
consumerGroups: [{name: billing, attributes: {quota.receive.messages: 5000000}}]
users: [{name: etl, secret: etl, attributes: {quota.send.bytes: 10MiB}}]
`) {
		file += o.Data["apply.yaml"]
	}
	var declared map[string]yaml.Node
	require.NoError(t, yaml.Unmarshal([]byte(file), &declared))
	for list, want := range map[string]map[string]string{
		"consumerGroups": {"quota.receive.messages": "5000000"},
		"users":          {"quota.send.bytes": "10MiB"},
	} {
		var owners []struct{ Attributes map[string]string }
		node := declared[list]
		require.NoError(t, node.Decode(&owners))
		require.Len(t, owners, 1)
		assert.Equal(t, want, owners[0].Attributes)
	}
}

// Proves that the objects for Prometheus and Grafana have the alerts and the dashboard.
func TestChartMonitoring(t *testing.T) {
	byName := map[string]object{}
	for _, o := range objects(t, "monitoring: {serviceMonitor: true, alerts: true, dashboard: true}") {
		byName[o.Kind+"/"+o.Metadata.Name] = o
	}
	assert.Contains(t, byName, "ServiceMonitor/shop-rmq")
	assert.NotEmpty(t, byName["PrometheusRule/shop-rmq"].Spec.Groups)
	dashboard, err := os.ReadFile("../../deploy/monitoring/dashboard.json")
	require.NoError(t, err)
	assert.JSONEq(t, string(dashboard), byName["ConfigMap/shop-rmq-dashboard"].Data["rmq.json"])
}

// Proves that a value which would have no effect, or would show a secret, is rejected by its name.
func TestChartRejects(t *testing.T) {
	for values, want := range map[string]string{
		"replicas: 5":          "replicas",
		"replication: dledger": "replication",
		"bucket: {endpoint: s3.example, name: a}":      "bucket.secret is empty",
		"bucket: {restore: true}":                      "set bucket.endpoint",
		"groups: 0":                                    "groups",
		"topics: [{name: a b}]":                        "name",
		"broker: {config: {flushDiskType: x}}":         "broker.config.flushDiskType is set by the chart",
		"namesrv: {config: {listenPort: 1}}":           "namesrv.config.listenPort is set by the chart",
		"broker: {config: {formerNodeCredentials: x}}": "readable in a ConfigMap",
		"external: {grpc: {nodePort: 30081}}":          "set external.grpc.type=NodePort",
	} {
		out, err := render(t, values)
		require.Error(t, err, values)
		assert.Contains(t, out, want)
	}
}

// Proves that a load balancer admits only private networks while there are no users, unless it is told others.
func TestLoadBalancerSources(t *testing.T) {
	const balancer = "external: {grpc: {type: LoadBalancer%s}}\n"
	for values, want := range map[string]string{
		fmt.Sprintf(balancer, ""):                                         `loadBalancerSourceRanges: ["10.0.0.0/8",`,
		fmt.Sprintf(balancer, ", sourceRanges: [203.0.113.0/24]"):         `loadBalancerSourceRanges: ["203.0.113.0/24"]`,
		fmt.Sprintf(balancer, "") + "users: [{name: shop, secret: shop}]": "",
		"external: {grpc: {type: NodePort}}":                              "",
	} {
		out, err := render(t, values)
		require.NoError(t, err, out)
		require.Contains(t, out, want)
		require.Equal(t, want != "", strings.Contains(out, "loadBalancerSourceRanges"), values)
	}
}
