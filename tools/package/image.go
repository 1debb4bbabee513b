package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"encoding/pem"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

type platformImage struct {
	arch string
	v1.Image
}

// containerUser is the user that a container runs as, and that owns its data.
const containerUser = 65532

// publicRoots returns Mozilla's certificate authorities, without those that it trusts only in part.
func publicRoots() (text []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}

// image holds the programs, their configuration, and the certificates that a public bucket needs. Without arguments it
// runs a broker and a name server; with the name of a program, that one.
func (r *release) image(arch string, entries []entry) (platformImage, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	dir := func(name string, mode int64, owner int) error {
		return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: mode, Uid: owner, Gid: owner, ModTime: r.date})
	}
	file := func(name string, mode int64, text []byte) error {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(text)), ModTime: r.date}); err != nil {
			return err
		}
		_, err := w.Write(text)
		return err
	}
	// The container runs as an ordinary user, which owns only the directory of its data.
	for _, d := range []struct {
		name  string
		mode  int64
		owner int
	}{
		{"etc/", 0o755, 0}, {"etc/rmq/", 0o755, 0}, {"etc/ssl/", 0o755, 0}, {"tmp/", 0o1777, 0}, {"usr/", 0o755, 0}, {"usr/bin/", 0o755, 0},
		{"var/", 0o755, 0}, {"var/lib/", 0o755, 0}, {"var/lib/rmq/", 0o755, containerUser},
	} {
		if err := dir(d.name, d.mode, d.owner); err != nil {
			return platformImage{}, err
		}
	}
	if err := file("etc/passwd", 0o644, []byte("root:x:0:0::/:/sbin/nologin\nrmq:x:65532:65532::/var/lib/rmq:/sbin/nologin\n")); err != nil {
		return platformImage{}, err
	}
	if err := file("etc/ssl/cert.pem", 0o644, publicRoots()); err != nil {
		return platformImage{}, err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.root, "/usr/bin/") || strings.HasPrefix(e.root, "/etc/rmq/") {
			if err := file(strings.TrimPrefix(e.root, "/"), int64(e.mode), e.text); err != nil {
				return platformImage{}, err
			}
		}
	}
	if err := w.Close(); err != nil {
		return platformImage{}, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.Bytes())), nil }, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return platformImage{}, err
	}
	img, err := mutate.AppendLayers(mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON), layer)
	if err != nil {
		return platformImage{}, err
	}
	img, err = mutate.ConfigFile(img, r.imageConfig(img, arch))
	return platformImage{arch, img}, err
}

func (r *release) imageConfig(img v1.Image, arch string) *v1.ConfigFile {
	c, err := img.ConfigFile()
	if err != nil {
		panic("BUG: an image that was made here has no configuration: " + err.Error())
	}
	c = c.DeepCopy()
	c.OS = "linux"
	c.Architecture = arch
	c.Created = v1.Time{Time: r.date}
	c.Config = v1.Config{
		User: "65532:65532", WorkingDir: "/var/lib/rmq", Cmd: []string{"mqbroker", "--with-namesrv", "-c", "/etc/rmq/broker.conf"},
		// Docker kills a container 10 s after it has asked it to stop. A variable also applies with a user's own file and command.
		Env:          []string{"PATH=/usr/bin", "ROCKETMQ_HOME=/var/lib/rmq", "HOME=/var/lib/rmq", "RMQ_DRAIN_TIMEOUT_MILLIS=5000", "RMQ_CONTAINER=yes"},
		ExposedPorts: map[string]struct{}{"8081/tcp": {}, "9876/tcp": {}, "10909/tcp": {}, "10911/tcp": {}, "10912/tcp": {}},
		Volumes:      map[string]struct{}{"/var/lib/rmq": {}},
		Healthcheck:  &v1.HealthConfig{Test: []string{"CMD", "/usr/bin/mqadmin", "ready"}, Interval: 10 * time.Second, Timeout: 5 * time.Second, StartPeriod: time.Minute, Retries: 3},
		Labels:       map[string]string{"org.opencontainers.image.title": "rmq", "org.opencontainers.image.version": r.version, "org.opencontainers.image.licenses": "Apache-2.0"},
	}
	return c
}

// writeImages packs an OCI layout with an image for each architecture. ctr import, docker load, podman load and
// skopeo read it.
func (r *release) writeImages(images []platformImage) (string, error) {
	index := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	for _, img := range images {
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: img.Image, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: img.arch}},
		})
	}
	dir, err := os.MkdirTemp("", "rmq-image-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a temporary directory
	p, err := layout.Write(dir, empty.Index)
	if err != nil {
		return "", err
	}
	if err := p.AppendIndex(index, layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": r.tag(), "io.containerd.image.name": imageName + ":" + r.tag(),
	})); err != nil {
		return "", err
	}
	if err := r.writeDockerManifest(dir, images[0]); err != nil {
		return "", err
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err = filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		below, err := filepath.Rel(dir, name)
		if err != nil {
			return err
		}
		if err := w.WriteHeader(&tar.Header{Name: filepath.ToSlash(below), Mode: 0o644, Size: int64(len(text)), ModTime: r.date}); err != nil {
			return err
		}
		_, err = w.Write(text)
		return err
	})
	if err != nil {
		return "", err
	}
	if err := w.Close(); err != nil {
		return "", err
	}
	name := "rmq-" + r.fileVersion() + "-image.tar"
	return name, os.WriteFile(filepath.Join(r.out, name), b.Bytes(), 0o644)
}

// writeDockerManifest adds the manifest.json that docker load needs unless Docker keeps its images in containerd. It can
// name only one architecture.
func (r *release) writeDockerManifest(dir string, img v1.Image) error {
	m, err := img.Manifest()
	if err != nil {
		return err
	}
	blob := func(d v1.Descriptor) string {
		return path.Join("blobs", d.Digest.Algorithm, d.Digest.Hex)
	}
	only := tarball.Descriptor{Config: blob(m.Config), RepoTags: []string{imageName + ":" + r.tag()}}
	for _, layer := range m.Layers {
		only.Layers = append(only.Layers, blob(layer))
	}
	text, err := json.Marshal(tarball.Manifest{only})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "manifest.json"), text, 0o644)
}
