package main

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/x509"
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

// dist is what `make package` has made.
const dist = "../../dist"

// the finds the only package of a kind.
func the(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dist, pattern))
	must(t, err)
	if len(found) != 1 {
		t.Fatalf("%s: found %v, want one: run make suite NAME=packages", pattern, found)
	}
	return found[0]
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Proves that the checksums are right and that every kind of package is among them.
func TestChecksums(t *testing.T) {
	cmd := exec.Command("sha256sum", "-c", "SHA256SUMS")
	cmd.Dir = dist
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, kind := range []string{".tar.gz: OK", ".deb: OK", ".rpm: OK", "-image.tar: OK", ".cdx.json: OK"} {
		if !bytes.Contains(out, []byte(kind)) {
			t.Errorf("no %s in %s", kind, out)
		}
	}
}

// Proves that the list of parts names the modules that the programs are linked with.
func TestParts(t *testing.T) {
	text, err := os.ReadFile(the(t, "*.cdx.json"))
	must(t, err)
	var bom struct {
		Components []struct{ Name, Version string }
	}
	must(t, json.Unmarshal(text, &bom))
	found := map[string]string{}
	for _, c := range bom.Components {
		found[c.Name] = c.Version
	}
	for _, name := range []string{"github.com/hashicorp/raft", "github.com/spf13/cobra", "std"} {
		if found[name] == "" {
			t.Errorf("%s is not in %v", name, found)
		}
	}
}

// root is a file system of its own, in which programs run as another user, with processes of their own.
type root struct {
	dir string
	uid int
	env []string
}

func (r *root) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Path = "/usr/bin/" + filepath.Base(args[0])
	cmd.Err = nil // it is looked for in the root
	cmd.Dir, cmd.Env = "/", r.env
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Chroot: r.dir, Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS | syscall.CLONE_NEWIPC,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: r.uid, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: r.uid, HostID: os.Getgid(), Size: 1}},
	}
	return cmd
}

// serve runs a daemon until the test ends, and waits until `mqadmin ready` finds it ready.
func (r *root) serve(t *testing.T, args ...string) {
	t.Helper()
	var out bytes.Buffer
	cmd := r.command(context.Background(), args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	must(t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended: then with an error, perhaps
		if err := <-ended; err != nil {
			t.Errorf("%v: %v: %s", args, err, out.String())
		}
	})
	for try := 0; ; try++ {
		said, err := r.command(t.Context(), "mqadmin", "ready").CombinedOutput()
		if err == nil {
			return
		}
		select {
		case err := <-ended:
			ended <- err
			t.Fatalf("%v has ended: %v: %s", args, err, out.String())
		case <-time.After(100 * time.Millisecond):
		}
		if try == 300 {
			t.Fatalf("%v is not ready: %s", args, said)
		}
	}
}

// roundTrip sends a message and reads it back.
func (r *root) roundTrip(t *testing.T, servers string) {
	t.Helper()
	for _, args := range [][]string{
		{"mqadmin", "updateTopic", "-n", servers, "-c", "DefaultCluster", "-t", "Packed"},
		{"mqadmin", "sendMessage", "-n", servers, "-t", "Packed", "-p", "out of the box"},
		{"mqadmin", "consumeMessage", "-n", servers, "-t", "Packed"},
	} {
		out, err := r.command(t.Context(), args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
		if args[1] == "consumeMessage" && !bytes.Contains(out, []byte("out of the box")) {
			t.Errorf("the message did not come back: %s", out)
		}
	}
}

// givenOut has the ports that freePort has returned, and those beside them.
var givenOut = map[int]bool{}

// freePort is a port that is free with the two before it and the one after it: a broker listens there, too.
func freePort(t *testing.T) string {
	t.Helper()
	for range 100 {
		port, free := 12_000+rand.IntN(20_000), true // below those that the kernel gives to outgoing connections
		for _, near := range []int{-2, -1, 0, 1} {
			l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port+near))
			free = free && !givenOut[port+near] && err == nil && l.Close() == nil
		}
		if free {
			for _, near := range []int{-2, -1, 0, 1} {
				givenOut[port+near] = true
			}
			return strconv.Itoa(port)
		}
	}
	t.Fatal("no four free ports in a row")
	return ""
}

// Proves that the .deb installs, that its programs need nothing of the system, and that the commands of its units run,
// on ports of their own.
func TestDeb(t *testing.T) {
	dir := t.TempDir()
	for _, d := range []string{"var/lib/dpkg/updates", "var/lib/dpkg/info", "var/lib/rmq", "tmp", "etc"} {
		must(t, os.MkdirAll(filepath.Join(dir, d), 0o755))
	}
	must(t, os.WriteFile(filepath.Join(dir, "var/lib/dpkg/status"), nil, 0o644))
	out, err := exec.Command("dpkg", "--root="+dir, "--force-not-root", "--force-script-chrootless", "--install", the(t, "*.deb")).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if _, err := exec.LookPath("systemd-sysusers"); err == nil && os.Geteuid() == 0 {
		if users, _ := os.ReadFile(filepath.Join(dir, "etc/passwd")); !bytes.Contains(users, []byte("rmq:")) {
			t.Errorf("the user of the units is not in %q: %s", users, out)
		}
	}
	f, err := elf.Open(filepath.Join(dir, "usr/bin/mqbroker"))
	must(t, err)
	if libs, err := f.ImportedLibraries(); err != nil || len(libs) > 0 {
		t.Errorf("mqbroker needs %v: %v", libs, err)
	}
	server, broker := freePort(t), freePort(t)
	extra := map[string][]string{
		"rmq-namesrv": {"--bindAddress=127.0.0.1", "--listenPort=" + server},
		"rmq-broker":  {"--bindAddress=127.0.0.1", "--brokerIP1=127.0.0.1", "--listenPort=" + broker, "--namesrvAddr=127.0.0.1:" + server},
	}
	r := &root{dir: dir, uid: 1234}
	for _, unit := range []string{"rmq-namesrv", "rmq-broker"} {
		text, err := os.ReadFile(filepath.Join(dir, "usr/lib/systemd/system", unit+".service"))
		must(t, err)
		var command []string
		r.env = []string{"PATH=/usr/bin"}
		for _, line := range strings.Split(string(text), "\n") {
			switch key, value, _ := strings.Cut(line, "="); key {
			case "ExecStart":
				command = strings.Fields(value)
			case "Environment":
				r.env = append(r.env, value)
			case "DynamicUser":
				t.Errorf("%s has %s, which moves its data from /var/lib/rmq to /var/lib/private", unit, line)
			case "StateDirectory":
				must(t, os.MkdirAll(filepath.Join(dir, "var/lib", value), 0o755))
			}
		}
		if len(command) == 0 {
			t.Fatalf("%s starts nothing: %s", unit, text)
		}
		r.serve(t, append(command, extra[unit]...)...)
	}
	r.roundTrip(t, "127.0.0.1:"+server)
}

// Proves that systemd takes the units.
func TestUnits(t *testing.T) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("systemd-analyze is not on PATH")
	}
	dir := t.TempDir()
	for _, unit := range []string{"rmq-namesrv.service", "rmq-broker.service"} {
		text, err := os.ReadFile("../../deploy/systemd/" + unit)
		must(t, err)
		// The programs are not installed on this machine.
		must(t, os.WriteFile(filepath.Join(dir, unit), bytes.ReplaceAll(text, []byte("/usr/bin/mq"), []byte("/bin/true mq")), 0o644))
	}
	out, err := exec.Command(analyze, "verify", "--man=no", filepath.Join(dir, "rmq-namesrv.service"), filepath.Join(dir, "rmq-broker.service")).CombinedOutput()
	if err != nil || bytes.Contains(out, []byte("rmq-")) {
		t.Errorf("%v: %s", err, out)
	}
}

// Proves that the programs of the tar.gz run where it is unpacked, called or given to a shell, as guides have it.
func TestArchive(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.Command("tar", "xzf", the(t, "*-linux-"+runtime.GOARCH+".tar.gz"), "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	top, err := filepath.Glob(filepath.Join(dir, "rmq-*"))
	must(t, err)
	for _, name := range []string{"mqadmin", "mqbroker", "mqnamesrv"} {
		for _, args := range [][]string{{"bin/" + name}, {"sh", "bin/" + name}, {"sh", "bin/tools.sh", "org.apache.rocketmq.tools.command.MQAdminStartup"}} {
			if strings.HasSuffix(args[len(args)-1], "Startup") && name != "mqadmin" {
				continue
			}
			cmd := exec.Command(args[0], append(args[1:], "--version")...)
			cmd.Dir = top[0]
			if out, err := cmd.CombinedOutput(); err != nil || !strings.HasPrefix(string(out), name) {
				t.Errorf("%v: %v: %s", args, err, out)
			}
		}
	}
}

// unpack gives the image for this machine and its file system.
func unpack(t *testing.T) (v1.Image, string) {
	t.Helper()
	dir := t.TempDir()
	untar(t, the(t, "*-image.tar"), dir)
	p, err := layout.FromPath(dir)
	must(t, err)
	top, err := p.ImageIndex()
	must(t, err)
	m, err := top.IndexManifest()
	must(t, err)
	index, err := top.ImageIndex(m.Manifests[0].Digest)
	must(t, err)
	m, err = index.IndexManifest()
	must(t, err)
	for _, d := range m.Manifests {
		if d.Platform.Architecture != runtime.GOARCH {
			continue
		}
		img, err := index.Image(d.Digest)
		must(t, err)
		files := mutate.Extract(img)
		defer files.Close()
		fsDir := t.TempDir()
		must(t, extract(tar.NewReader(files), fsDir))
		return img, fsDir
	}
	t.Fatalf("no image for %s", runtime.GOARCH)
	return nil, ""
}

func untar(t *testing.T, name, dir string) {
	t.Helper()
	f, err := os.Open(name)
	must(t, err)
	defer f.Close()
	must(t, extract(tar.NewReader(f), dir))
}

func extract(r *tar.Reader, dir string) error {
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		name := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			if err := os.MkdirAll(name, 0o755); err != nil {
				return err
			}
			continue
		}
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		text, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		if err := os.WriteFile(name, text, h.FileInfo().Mode()); err != nil {
			return err
		}
	}
}

// Proves that the image runs as an ordinary user, and that its command and its health check work in its file system.
func TestImage(t *testing.T) {
	img, dir := unpack(t)
	c, err := img.ConfigFile()
	must(t, err)
	if c.Config.User != fmt.Sprintf("%d:%d", containerUser, containerUser) {
		t.Errorf("it runs as %q", c.Config.User)
	}
	if _, ok := c.Config.ExposedPorts["8081/tcp"]; !ok {
		t.Errorf("the gRPC port is not among %v", c.Config.ExposedPorts)
	}
	if roots, err := os.ReadFile(filepath.Join(dir, "etc/ssl/cert.pem")); !x509.NewCertPool().AppendCertsFromPEM(roots) {
		t.Errorf("a public bucket needs certificate authorities: %v", err)
	}
	server := freePort(t)
	r := &root{dir: dir, uid: containerUser, env: c.Config.Env}
	r.serve(t, append(c.Config.Cmd, "--bindAddress=127.0.0.1", "--brokerIP1=127.0.0.1", "--listenPort="+freePort(t), "--namesrvAddr=127.0.0.1:"+server)...)
	r.roundTrip(t, "127.0.0.1:"+server)
	keys, err := r.command(t.Context(), "mqbroker", "-p").Output()
	if !regexp.MustCompile(`drainTimeoutMillis=5000\b`).Match(keys) {
		t.Errorf("the drain does not fit into docker stop: %v: %s", err, keys)
	}
	check := c.Config.Healthcheck.Test[1:]
	if out, err := r.command(t.Context(), check...).CombinedOutput(); err != nil {
		t.Errorf("%v: %v: %s", check, err, out)
	}
}

// Proves that the image is found by the manifest.json that docker load reads, under the name that the Compose file of the
// archive has.
func TestDockerManifest(t *testing.T) {
	compose, err := exec.Command("tar", "xzOf", the(t, "*-linux-"+runtime.GOARCH+".tar.gz"), "--wildcards", "*/deploy/compose.yaml").Output()
	must(t, err)
	found := regexp.MustCompile(`image: (\S+):\$\{RMQ_VERSION:-(\S+)\}`).FindSubmatch(compose)
	if found == nil {
		t.Fatalf("no default image in %s", compose)
	}
	tag, err := name.NewTag(fmt.Sprintf("%s:%s", found[1], found[2]))
	must(t, err)
	img, err := tarball.ImageFromPath(the(t, "*-image.tar"), &tag)
	must(t, err)
	files := mutate.Extract(img)
	defer files.Close()
	dir := t.TempDir()
	must(t, extract(tar.NewReader(files), dir))
	_, err = os.Stat(filepath.Join(dir, "usr/bin/mqbroker"))
	must(t, err)
}

// Proves that Kubernetes knows every field of the manifests.
func TestKubernetes(t *testing.T) {
	text, err := os.ReadFile("../../deploy/k8s/raft.yaml")
	must(t, err)
	kinds := map[string]func() any{
		"Service": func() any { return new(corev1.Service) }, "ConfigMap": func() any { return new(corev1.ConfigMap) },
		"StatefulSet": func() any { return new(appsv1.StatefulSet) }, "PodDisruptionBudget": func() any { return new(policyv1.PodDisruptionBudget) },
	}
	seen := 0
	for _, doc := range strings.Split(string(text), "\n---\n")[1:] {
		var kind struct{ Kind string }
		must(t, yaml.Unmarshal([]byte(doc), &kind))
		make := kinds[kind.Kind]
		if make == nil {
			t.Fatalf("no type for %q", kind.Kind)
		}
		if err := yaml.UnmarshalStrict([]byte(doc), make()); err != nil {
			t.Errorf("%s: %v", kind.Kind, err)
		}
		seen++
	}
	if seen != 14 {
		t.Errorf("%d objects, want 14", seen)
	}
}
