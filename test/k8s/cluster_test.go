//go:build k8s

package k8s

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
)

// firstNode is the address of a node, as the host outside the cluster has it.
const firstNode = "10.250.0.11"

// kube is a running Kubernetes that has the image, and the unpacked archive of the same release.
type kube struct {
	*testing.T
	state   string // of up.sh
	release string // the top of the archive
	image   string
	space   string // the namespace of commands
}

// startKube starts a cluster. Its default namespace has the pod app, with the program load.
func startKube(t *testing.T) kube {
	t.Helper()
	k := kube{T: t, state: filepath.Join(os.Getenv("K8S_HOME"), "state"), space: "default"}
	one := func(pattern string) string {
		found, _ := filepath.Glob(pattern) // the pattern is right
		require.Len(t, found, 1, "%s: run make k8s-test", pattern)
		return found[0]
	}
	dir := t.TempDir()
	k.must("", "tar", "xzf", one("../../dist/*-linux-"+runtime.GOARCH+".tar.gz"), "-C", dir)
	k.release = one(dir + "/rmq-*")

	require.NoDirExists(t, k.state, "a cluster runs already: test/k8s/cluster/down.sh")
	t.Cleanup(func() {
		out, err := exec.CommandContext(context.WithoutCancel(t.Context()), "cluster/down.sh").CombinedOutput()
		require.NoError(t, err, "%s", out)
	})
	for line := range strings.Lines(k.must("", "cluster/up.sh", one("../../dist/*-image.tar"))) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "image "); ok && strings.Contains(name, "rmq") {
			k.image = name
		}
	}
	require.NotEmpty(t, k.image)

	k.must("", "go", "build", "-ldflags=-w", "-o", k.state+"/app/", "./load")
	k.create(fmt.Sprintf(`{"apiVersion":"v1","kind":"Pod","metadata":{"name":"app"},"spec":{
		"containers":[{"name":"app","image":"localhost/pause:1","volumeMounts":[{"name":"app","mountPath":"/app"}]}],
		"volumes":[{"name":"app","hostPath":{"path":%q}}]}}`, k.state+"/app"))
	k.kubectl("wait", "--for=condition=Ready", "--timeout=2m", "pod/app")
	return k
}

// in returns k for a test in a new namespace, which enforces the Pod Security level restricted.
func (k kube) in(t *testing.T, namespace string) kube {
	t.Helper()
	k.T, k.space = t, namespace
	k.kubectl("create", "namespace", namespace)
	k.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
	k.await("the service account", "get", "serviceaccount", "default")
	t.Cleanup(func() {
		if t.Failed() {
			k.describe()
		}
		// Its pods would take processor time from the next test.
		_, _ = k.try("", "kubectl", "delete", "namespace", namespace, "--wait=false")
	})
	return k
}

// describe logs what explains a failure.
func (k kube) describe() {
	for _, args := range [][]string{
		{"get", "pods", "-o", "wide"},
		{"get", "events", "--field-selector=type=Warning"},
		{"logs", "--selector=!absent", "--prefix", "--timestamps", "--tail=40", "--ignore-errors"},
	} {
		out, _ := k.try("", "kubectl", append([]string{"-n", k.space}, args...)...)
		k.Log(out)
	}
}

// command prepares kubectl, helm, on, or any other program.
func (k kube) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	if name == "kubectl" || name == "helm" || name == "on" {
		name = filepath.Join(k.state, "bin", name)
	}
	return exec.CommandContext(ctx, name, args...)
}

func (k kube) try(stdin, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(k.Context()), 6*time.Minute)
	defer cancel()
	cmd := k.command(ctx, name, args...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (k kube) must(stdin, name string, args ...string) string {
	k.Helper()
	out, err := k.try(stdin, name, args...)
	require.NoError(k, err, "%s %s\n%s", name, strings.Join(args, " "), out)
	return out
}

func (k kube) kubectl(args ...string) string {
	k.Helper()
	return k.must("", "kubectl", append([]string{"-n", k.space}, args...)...)
}

func (k kube) create(manifest string) {
	k.Helper()
	k.must(manifest, "kubectl", "-n", k.space, "create", "-f", "-")
}

// until polls ok for at most 90 s.
func (k kube) until(what string, ok func() error) {
	k.Helper()
	end := time.Now().Add(90 * time.Second)
	for err := ok(); err != nil; err = ok() {
		require.True(k, time.Now().Before(end) && run.Sleep(k.Context(), time.Second, nil), "%s: %v", what, err)
	}
}

// await repeats a command of kubectl until it succeeds, and returns its output.
func (k kube) await(what string, args ...string) (out string) {
	k.Helper()
	k.until(what, func() (err error) {
		if out, err = k.try("", "kubectl", append([]string{"-n", k.space}, args...)...); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return out
}

// helm installs or upgrades the release rmq from the chart in the archive.
func (k kube) helm(verb, values string, more ...string) {
	k.Helper()
	args := append([]string{"-n", k.space, verb, "rmq", k.chart(), "-f", "-"}, more...)
	k.must(values, "helm", args...)
}

func (k kube) chart() string { return filepath.Join(k.release, "deploy", "helm", "rmq") }

// helmTest runs the test of the chart.
func (k kube) helmTest() {
	k.Helper()
	k.must("", "helm", "-n", k.space, "test", "rmq")
	out := k.kubectl("logs", "rmq-test")
	require.Contains(k, out, "remoting: sent and received")
	require.Contains(k, out, "gRPC: sent, received and acknowledged")
}

// settle waits until the StatefulSets have all their pods, current and ready. No container may have restarted.
func (k kube) settle() {
	k.Helper()
	k.until("ready pods", func() error {
		var all struct {
			Items []struct {
				Kind     string
				Metadata struct {
					Name, DeletionTimestamp string
					Generation              int
				}
				Spec   struct{ Replicas int }
				Status struct {
					ObservedGeneration, AvailableReplicas, UpdatedReplicas int
					ContainerStatuses                                      []struct{ RestartCount int }
				}
			}
		}
		require.NoError(k, json.Unmarshal([]byte(k.kubectl("get", "pods,statefulsets", "-o", "json")), &all))
		var err error
		for _, x := range all.Items {
			name, st := x.Metadata.Name, x.Status
			for _, c := range st.ContainerStatuses {
				if c.RestartCount > 0 {
					k.Fatalf("%s has restarted:\n%s", name, k.kubectl("logs", "--previous", name))
				}
			}
			done := st.ObservedGeneration == x.Metadata.Generation && min(st.AvailableReplicas, st.UpdatedReplicas) == x.Spec.Replicas
			if x.Kind == "StatefulSet" && !done || x.Metadata.DeletionTimestamp != "" {
				err = fmt.Errorf("%s: %+v", name, st)
			}
		}
		return err
	})
}

// admin runs mqadmin in a pod, as the notes of the chart say.
func (k kube) admin(args ...string) string {
	k.Helper()
	return k.await("mqadmin", append([]string{"exec", "rmq-0", "--", "mqadmin"}, args...)...)
}

// leader returns the pod that leads broker-a.
func (k kube) leader() (pod string) {
	k.Helper()
	k.until("a leader", func() error {
		list := k.admin("clusterList")
		for line := range strings.Lines(list) {
			if f := strings.Fields(line); len(f) > 3 && f[1] == "broker-a" && f[2] == "0" {
				pod, _, _ = strings.Cut(f[3], ".")
				return nil
			}
		}
		return fmt.Errorf("none in %s", list)
	})
	return pod
}
