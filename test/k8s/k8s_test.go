//go:build k8s

package k8s

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Proves what docs/KUBERNETES.md says, with the chart and the image of make package. With -short it ends after one replacement.
func TestCluster(t *testing.T) {
	k := startKube(t)
	t.Run("Raft", func(t *testing.T) { lifeOfAGroup(k.in(t, "raft")) })
	if testing.Short() {
		return
	}
	t.Run("Protected", func(t *testing.T) { protectedPair(k.in(t, "protected")) })
	t.Run("Single", func(t *testing.T) { singleBroker(k.in(t, "single")) })
	t.Run("Restore", func(t *testing.T) { restoredGroup(k.in(t, "restore")) })
	t.Run("Bench", func(t *testing.T) { benchInPods(k.in(t, "bench")) })
	t.Run("Plain", func(t *testing.T) {
		k := k
		k.T = t
		withoutHelm(k)
	})
}

const raftValues = `
topics: [{name: Orders, queues: 4}, {name: Ledger, attributes: {message.type: FIFO}}]
consumerGroups: [{name: audit, retries: 3}]
external: {grpc: {type: NodePort, nodePort: 30081}}
`

// lifeOfAGroup takes a raft group under load through all that happens to it on Kubernetes.
func lifeOfAGroup(k kube) {
	k.helm("install", raftValues)
	k.helmTest()
	secret := nodeSecret(k)
	commands, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is right
	require.NotEmpty(k, commands)
	for _, name := range commands {
		command, _ := os.ReadFile(name) // the process may have ended
		require.NotContains(k, string(command), secret)
	}

	l := startLoad(k, "Orders", 30081)
	l.during("install", 0, func() {})
	l.during("leader deleted", 0, func() {
		k.kubectl("delete", "pod", k.leader())
	})
	if testing.Short() {
		l.audit()
		return
	}

	changed := []string{
		"--set=broker.config.fileReservedTime=168", "--set=namesrv.config.logLevel=INFO",
		"--set=external.remoting.host=" + firstNode, "--set=external.remoting.firstPort=31900",
	}
	l.during("upgrade", 0, func() {
		k.helm("upgrade", raftValues, changed...)
	})
	assert.Equal(k, secret, nodeSecret(k))
	assert.Regexp(k, `fileReservedTime\s*=\s*168`, k.admin("getBrokerConfig", "-b", "127.0.0.1:10911"))

	// The upgrade has opened the cluster to remoting clients outside. One of them joins the consumer group.
	assert.NotContains(k, k.admin("topicRoute", "-t", "Orders"), firstNode)
	l.add("remoting-outside", l.outside(), "remoting", firstNode+":31900;"+firstNode+":31901")
	for args, want := range map[string]string{
		"updateTopic -c DefaultCluster -t Stranger": "forwarder",
		"wipeWritePerm -b broker-a":                 "externalListenPort takes no",
	} {
		out, err := k.try("", "on", append([]string{"outside", k.release + "/bin/mqadmin"}, strings.Fields(args+" -n "+firstNode+":31900")...)...)
		require.Error(k, err, out)
		assert.Contains(k, out, want)
	}

	l.during("drain", 0, func() {
		node := k.kubectl("get", "pod", k.leader(), "-o", "jsonpath={.spec.nodeName}")
		k.kubectl("drain", node, "--delete-emptydir-data", "--pod-selector=app.kubernetes.io/name=rmq", "--timeout=2m")
		k.kubectl("uncordon", node)
	})
	l.during("all pods deleted", 15*time.Second, func() {
		k.kubectl("delete", "pods", "--all")
	})

	l.during("volume lost", 0, func() {
		k.kubectl("delete", "pvc/store-rmq-1", "pod/rmq-1")
	})
	// The audit reads the copy that was refilled.
	l.during("handover", 0, func() {
		k.until("rmq-1 leads", func() error {
			if leader := k.leader(); leader != "rmq-1" {
				k.admin("transferLeader", "-b", leader+":10911", "-p", "n1")
				return os.ErrNotExist
			}
			return nil
		})
	})

	k.admin("updateTopic", "-c", "DefaultCluster", "-t", "ByHand")
	l.during("second group", 0, func() {
		k.helm("upgrade", raftValues, append(changed, "--set=groups=2")...)
		l.until("traffic at broker-b", func() bool { return l.brokers["broker-b"] > 0 })
	})
	assert.Contains(k, k.admin("topicRoute", "-t", "ByHand"), "broker-b")
	assert.NotContains(k, k.admin("topicRoute", "-t", "Ledger"), "broker-b")
	k.helmTest()
	l.audit()

	for flag, want := range map[string]string{
		"groups=1": "would stop rmq-b", "replication=sync": "cannot change", "tls.secret=rmq": "one stage at a time", "consoleSecret=typo": "no Secret typo",
	} {
		out, err := k.try("", "helm", "-n", k.space, "upgrade", "rmq", k.chart(), "--set=groups=2", "--set="+flag)
		require.Error(k, err)
		assert.Contains(k, out, want)
	}
}

func nodeSecret(k kube) string {
	k.Helper()
	text, err := base64.StdEncoding.DecodeString(k.kubectl("get", "secret", "rmq", "-o", "jsonpath={.data.innerClientAuthenticationCredentials}"))
	require.NoError(k, err)
	var keys struct{ SecretKey string }
	require.NoError(k, json.Unmarshal(text, &keys))
	require.GreaterOrEqual(k, len(keys.SecretKey), 32)
	return keys.SecretKey
}

// protectedPair has a master and a slave with users and TLS serve a client outside the cluster, by both protocols.
func protectedPair(k kube) {
	dir := k.TempDir()
	file := func(name, text string) string {
		require.NoError(k, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	k.must("", "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=rmq", "-keyout", dir+"/tls.key", "-out", dir+"/tls.crt")
	k.kubectl("create", "secret", "generic", "certs", "--from-file="+dir, "--from-file=ca.crt="+dir+"/tls.crt")
	k.kubectl("create", "secret", "generic", "admin", "--from-literal=password=first password")
	k.kubectl("create", "secret", "generic", "shop", "--from-literal=password=second password")
	k.kubectl("create", "secret", "generic", "console", "--from-literal=passwords=ops:third-password")
	k.helm("install", `
replication: sync
consoleSecret: console
tls: {secret: certs}
topics: [{name: Orders}, {name: Wages}]
users:
  - {name: admin, secret: admin, super: true}
  - {name: shop, secret: shop, allow: [{resources: ["Topic:Orders"], actions: [Pub]}]}
external: {grpc: {type: NodePort, nodePort: 30082}, remoting: {host: `+firstNode+`}}
`)
	k.helmTest()

	trust := "--tls-config-file=" + file("tls.properties", "tls.client.trustCertPath="+dir+"/tls.crt")
	admin := "--credentials=" + file("admin.yml", "{accessKey: admin, secretKey: first password}")
	shop := "--credentials=" + file("shop.yml", "{accessKey: shop, secretKey: second password}")
	for _, c := range []struct{ args, fails string }{
		{"checkRoundTrip -c DefaultCluster --grpc " + firstNode + ":30082 " + trust + " " + admin, ""},
		{"sendMessage -p x -t Orders " + trust + " " + shop, ""},
		{"sendMessage -p x -t Wages " + trust + " " + shop, "access denied"},
		{"sendMessage -p x -t Orders " + trust, "not signed"},
		{"sendMessage -p x -t Orders " + shop, "TLS"},
	} {
		args := append([]string{"outside", k.release + "/bin/mqadmin"}, strings.Fields(c.args+" -n "+firstNode+":30900")...)
		out, err := k.try("", "on", args...)
		assert.Equal(k, c.fails != "", err != nil, "%s: %s", c.args, out)
		assert.Contains(k, out, c.fails)
	}

	console := "http://" + k.kubectl("get", "pod", "rmq-0", "-o", "jsonpath={.status.podIP}") + ":10918/"
	page := k.must("", "on", "plane", "curl", "-sf", "--noproxy", "*", "-u", "ops:third-password", console)
	assert.Contains(k, page, "broker-a")
	assert.NotContains(k, page, "access denied")
	k.settle()
}

func singleBroker(k kube) {
	k.helm("install", "{replication: none, flush: async, namesrv: {replicas: 1}}")
	k.helmTest()
	k.settle()
}

// withoutHelm runs the plain manifest, and the image with its default command for a client in another pod.
func withoutHelm(k kube) {
	k.kubectl("create", "secret", "generic", "rmq", `--from-literal=innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"for a test"}`)
	k.kubectl("apply", "-f", k.release+"/deploy/k8s/raft.yaml")
	k.kubectl("run", "bare", "--image="+k.image)
	k.settle()
	k.admin("checkRoundTrip", "-c", "DefaultCluster", "--grpc", "rmq-grpc:8081")

	k.await("the bare image", "exec", "bare", "--", "mqadmin", "checkRoundTrip", "-c", "DefaultCluster")
	ip := k.kubectl("get", "pod", "bare", "-o", "jsonpath={.status.podIP}")
	k.admin("sendMessage", "-n", ip+":9876", "-t", "rmq-check", "-p", "from another pod")
	assert.Contains(k, k.admin("consumeMessage", "-n", ip+":9876", "-t", "rmq-check"), "from another pod")
}
