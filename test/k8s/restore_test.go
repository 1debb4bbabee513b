//go:build k8s

package k8s

import (
	"fmt"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// startBucket runs an S3 server with a private certificate, and creates the Secret s3 for it. It returns the endpoint.
func startBucket(k kube) string {
	dir := k.state + "/app"
	k.must("", "go", "build", "-tags=k8s", "-ldflags=-w", "-o", dir+"/", "./s3")
	k.must("", "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=s3", "-addext", "subjectAltName=DNS:s3.default.svc",
		"-keyout", dir+"/s3.key", "-out", dir+"/s3.crt")
	k.must("", "chmod", "a+r", dir+"/s3.key")
	k.kubectl("create", "secret", "generic", "s3", "--from-literal=accessKey=a", "--from-literal=secretKey=b", "--from-file=ca.crt="+dir+"/s3.crt")

	k.space = "default" // it allows a hostPath
	k.create(fmt.Sprintf(`{"apiVersion":"v1","kind":"Pod","metadata":{"name":"s3","labels":{"app":"s3"}},"spec":{
		"containers":[{"name":"s3","image":"localhost/pause:1","command":["/app/s3","/app/s3.crt","/app/s3.key"],
			"readinessProbe":{"tcpSocket":{"port":8443},"periodSeconds":1},"volumeMounts":[{"name":"app","mountPath":"/app"}]}],
		"volumes":[{"name":"app","hostPath":{"path":%q}}]}}`, dir))
	k.Cleanup(func() { _, _ = k.try("", "kubectl", "delete", "pod/s3", "service/s3", "--wait=false") }) // later tests wait for all pods
	k.kubectl("expose", "pod/s3", "--port=8443")
	k.kubectl("wait", "--for=condition=Ready", "--timeout=2m", "pod/s3")
	return "https://s3.default.svc:8443"
}

// restoredGroup deletes all volumes of a raft group, and installs it again from its bucket.
func restoredGroup(k kube) {
	values := fmt.Sprintf(`
topics: [{name: Audit, queues: 1, attributes: {reserve.time: "8760"}}]
bucket: {endpoint: %q, name: rmq, secret: s3}
broker: {config: {tieredStoreGroupCommitTimeout: 1000}}
`, startBucket(k))
	k.helm("install", values)
	k.settle()
	k.admin("sendMessage", "-t", "Audit", "-p", "before the loss")
	sent := time.Now()
	k.until("a head with the message", func() error {
		out := k.admin("store", "verify", "-c", "/etc/rmq/chart/rmq-0.conf", "--json")
		_, text, _ := strings.Cut(out, `"time": "`)
		text, _, _ = strings.Cut(text, `"`)
		if at, err := time.Parse(time.RFC3339Nano, text); err != nil || at.Before(sent) {
			k.admin("sendMessage", "-t", "Audit", "-p", "later")
			return fmt.Errorf("none in %s", out)
		}
		return nil
	})

	k.must("", "helm", "-n", k.space, "uninstall", "rmq", "--wait")
	out, err := k.try(values, "helm", "-n", k.space, "install", "rmq", k.chart(), "-f", "-", "--set=bucket.restore=true")
	require.Error(k, err)
	assert.Contains(k, out, "needs new volumes")

	k.kubectl("delete", "pvc", "--all")
	k.helm("install", values, "--set=bucket.restore=true")
	assert.Contains(k, k.kubectl("logs", "job/rmq-restore"), "restored: all that was acknowledged before")
	k.settle()
	assert.Contains(k, k.admin("consumeMessage", "-t", "Audit", "-c", "1"), "before the loss")
	k.helmTest()
}
