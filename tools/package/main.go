// Command package makes what users install: an archive for each platform; for Linux also a .deb, an .rpm and one container
// image for all architectures; a list of what the programs are made of (CycloneDX); and checksums. The programs are built
// already, in a directory for each platform. The same commit gives the same bytes.
package main

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// release holds the data that all packages share.
type release struct {
	version  string
	source   string // the checkout
	programs string // a directory for each platform, such as linux-amd64
	out      string
	date     time.Time // of every file
}

// entry is a file of a package.
type entry struct {
	path string // in the tar.gz
	root string // where packages install it, "" for not at all
	mode fs.FileMode
	conf bool // users change it
	text []byte
}

func main() {
	r := release{}
	flag.StringVar(&r.version, "version", "", "version of the programs")
	flag.StringVar(&r.source, "source", ".", "checkout with conf, deploy and docs")
	flag.StringVar(&r.programs, "programs", "", "directory that has the programs in linux-amd64, darwin-arm64 and so on")
	flag.StringVar(&r.out, "out", "dist", "where the packages go")
	date := flag.Int64("date", 0, "seconds since 1970 that every file carries")
	flag.Parse()
	r.date = time.Unix(*date, 0).UTC()
	if err := r.make(); err != nil {
		fmt.Fprintln(os.Stderr, "package:", err)
		os.Exit(1)
	}
}

func (r *release) make() error {
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	dirs, err := os.ReadDir(r.programs)
	if err != nil {
		return err
	}
	var made []string
	var images []platformImage
	for _, d := range dirs {
		system, arch, _ := strings.Cut(d.Name(), "-")
		files, err := r.entries(d.Name())
		if err != nil {
			return err
		}
		pack := r.archive
		if system == "windows" {
			pack = r.zip
		}
		name, err := pack(d.Name(), files)
		if err != nil {
			return err
		}
		made = append(made, name)
		if system != "linux" {
			continue
		}
		for _, format := range []string{"deb", "rpm"} {
			if name, err = r.installable(format, arch, files); err != nil {
				return err
			}
			made = append(made, name)
		}
		img, err := r.image(arch, files)
		if err != nil {
			return err
		}
		images = append(images, img)
	}
	for _, write := range []func() (string, error){
		func() (string, error) { return r.writeImages(images) },
		r.parts,
	} {
		name, err := write()
		if err != nil {
			return err
		}
		made = append(made, name)
	}
	return r.checksums(made)
}

// entries lists everything that the users of a platform get.
func (r *release) entries(platform string) ([]entry, error) {
	var all []entry
	add := func(e entry) {
		e.mode = cmp.Or(e.mode, 0o644)
		all = append(all, e)
	}
	bin := filepath.Join(r.programs, platform)
	programs, err := os.ReadDir(bin)
	if err != nil {
		return nil, err
	}
	start, err := os.ReadFile(filepath.Join(r.source, "deploy", "start.sh"))
	if err != nil {
		return nil, err
	}
	examples, err := os.ReadFile(filepath.Join(r.source, "deploy", "tools.sh"))
	if err != nil {
		return nil, err
	}
	hasShell := !strings.HasPrefix(platform, "windows")
	if hasShell {
		add(entry{path: "bin/tools.sh", root: "/usr/share/rmq/bin/tools.sh", mode: 0o755, text: examples})
	}
	for _, p := range programs {
		text, err := os.ReadFile(filepath.Join(bin, p.Name()))
		if err != nil {
			return nil, err
		}
		program := entry{path: "bin/" + p.Name(), root: "/usr/bin/" + p.Name(), mode: 0o755, text: text}
		if hasShell && strings.HasPrefix(p.Name(), "mq") { // as make build has them
			add(entry{path: program.path, mode: 0o755, text: start})
			program.path = "bin/programs/" + p.Name()
		}
		add(program)
	}
	// The trees of the checkout, and where packages install them.
	for _, t := range []struct {
		from, to, root string
		conf           bool
	}{
		{from: "conf", to: "conf", root: "/usr/share/doc/rmq/conf"},
		{from: "deploy/conf", to: "deploy/conf", root: "/etc/rmq", conf: true},
		{from: "deploy/systemd", to: "deploy/systemd", root: "/usr/lib/systemd/system"},
		{from: "deploy/monitoring", to: "deploy/monitoring", root: "/usr/share/doc/rmq/monitoring"},
		{from: "deploy/sysusers.conf", to: "deploy/sysusers.conf", root: "/usr/lib/sysusers.d/rmq.conf"},
		{from: "deploy/helm", to: "deploy/helm", root: "/usr/share/doc/rmq/deploy/helm"},
		{from: "deploy/k8s", to: "deploy/k8s", root: "/usr/share/doc/rmq/deploy/k8s"},
		{from: "deploy/compose.yaml", to: "deploy/compose.yaml", root: "/usr/share/doc/rmq/deploy/compose.yaml"},
		{from: "docs", to: "docs", root: "/usr/share/doc/rmq/docs"},
		{from: "README.md", to: "README.md", root: "/usr/share/doc/rmq/README.md"},
		{from: "CHANGELOG.md", to: "CHANGELOG.md", root: "/usr/share/doc/rmq/CHANGELOG.md"},
		{from: "LICENSE", to: "LICENSE", root: "/usr/share/doc/rmq/copyright"},
	} {
		top := filepath.Join(r.source, t.from)
		err := filepath.WalkDir(top, func(name string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			below, err := filepath.Rel(top, name)
			if err != nil {
				return err
			}
			text, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			add(entry{path: path.Join(t.to, filepath.ToSlash(below)), root: path.Join(t.root, filepath.ToSlash(below)), conf: t.conf, text: r.withTag(d.Name(), text)})
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	help, err := r.help()
	if err != nil {
		return nil, err
	}
	all = append(all, help...)
	slices.SortFunc(all, func(a, b entry) int { return cmp.Compare(a.path, b.path) })
	return all, nil
}

// help returns the manual pages and completions. The program of this machine is asked.
func (r *release) help() ([]entry, error) {
	mqadmin := filepath.Join(r.source, "bin", "mqadmin")
	dir, err := os.MkdirTemp("", "rmq-man-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a temporary directory
	if out, err := exec.Command(mqadmin, "man", dir).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("mqadmin man: %w: %s", err, out)
	}
	pages, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var all []entry
	for _, p := range pages {
		text, err := os.ReadFile(filepath.Join(dir, p.Name()))
		if err != nil {
			return nil, err
		}
		all = append(all, entry{path: "man/" + p.Name(), root: "/usr/share/man/man1/" + p.Name(), mode: 0o644, text: text})
	}
	for shell, root := range map[string]string{
		"bash": "/usr/share/bash-completion/completions/mqadmin",
		"zsh":  "/usr/share/zsh/site-functions/_mqadmin",
		"fish": "/usr/share/fish/vendor_completions.d/mqadmin.fish",
	} {
		text, err := exec.Command(mqadmin, "completion", shell).Output()
		if err != nil {
			return nil, fmt.Errorf("mqadmin completion %s: %w", shell, err)
		}
		all = append(all, entry{path: "completions/mqadmin." + shell, root: root, mode: 0o644, text: text})
	}
	return all, nil
}

// checksums writes SHA256SUMS, which `sha256sum -c` reads.
func (r *release) checksums(names []string) error {
	slices.Sort(names)
	var b bytes.Buffer
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(r.out, name))
		if err != nil {
			return err
		}
		fmt.Fprintf(&b, "%x  %s\n", sha256.Sum256(text), name)
	}
	return os.WriteFile(filepath.Join(r.out, "SHA256SUMS"), b.Bytes(), 0o644)
}

// fileVersion is the version as file names and packages take it: "0.1.0+1f0c9ab12de4.dirty".
func (r *release) fileVersion() string { return strings.ReplaceAll(r.version, "/", "-") }

// imageName is the name of the image. Without a host, Kubernetes would look for it at a public registry.
const imageName = "localhost/rmq"

// tag is the version as the tag of an image takes it.
func (r *release) tag() string { return strings.ReplaceAll(r.fileVersion(), "+", "-") }

// withTag makes the image of this release the default of the chart, the manifest and the Compose file.
func (r *release) withTag(name string, text []byte) []byte {
	switch name {
	case "Chart.yaml":
		return fmt.Appendf(text, "appVersion: %q\n", r.tag())
	case "raft.yaml":
		return bytes.ReplaceAll(text, []byte(imageName+":latest"), []byte(imageName+":"+r.tag()))
	case "compose.yaml":
		return requiredVersion.ReplaceAllLiteral(text, []byte("${RMQ_VERSION:-"+r.tag()+"}"))
	}
	return text
}

var requiredVersion = regexp.MustCompile(`\$\{RMQ_VERSION:\?[^}]*\}`)
