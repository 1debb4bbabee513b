package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // a format
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm" // a format
)

// archive writes the tar.gz, which runs from wherever it is unpacked.
func (r *release) archive(platform string, entries []entry) (string, error) {
	top := "rmq-" + r.fileVersion() + "-" + platform
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	w := tar.NewWriter(z)
	for _, e := range entries {
		h := &tar.Header{Name: path.Join(top, e.path), Mode: int64(e.mode), Size: int64(len(e.text)), ModTime: r.date, Format: tar.FormatPAX}
		if err := w.WriteHeader(h); err != nil {
			return "", err
		}
		if _, err := w.Write(e.text); err != nil {
			return "", err
		}
	}
	if err := errors.Join(w.Close(), z.Close()); err != nil {
		return "", err
	}
	return top + ".tar.gz", os.WriteFile(filepath.Join(r.out, top+".tar.gz"), b.Bytes(), 0o644)
}

// zip writes the archive for Windows.
func (r *release) zip(platform string, entries []entry) (string, error) {
	top := "rmq-" + r.fileVersion() + "-" + platform
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, e := range entries {
		h := &zip.FileHeader{Name: path.Join(top, e.path), Method: zip.Deflate, Modified: r.date}
		h.SetMode(e.mode)
		f, err := w.CreateHeader(h)
		if err == nil {
			_, err = f.Write(e.text)
		}
		if err != nil {
			return "", err
		}
	}
	if err := w.Close(); err != nil {
		return "", err
	}
	return top + ".zip", os.WriteFile(filepath.Join(r.out, top+".zip"), b.Bytes(), 0o644)
}

// installable writes a .deb or an .rpm.
func (r *release) installable(format, arch string, entries []entry) (string, error) {
	dir, err := os.MkdirTemp("", "rmq-package-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a temporary directory
	info := &nfpm.Info{
		Name: "rmq", Arch: arch, Platform: "linux", Version: r.version, Section: "net", Priority: "optional", MTime: r.date,
		Maintainer: "rmq maintainers", Homepage: "", License: "Apache-2.0",
		Description: "Message broker with the architecture and wire protocol of RocketMQ\n name server, broker, tools for operators, and a benchmark",
	}
	info.Scripts.PostInstall = filepath.Join(r.source, "deploy", "postinstall.sh")
	info.Scripts.PreRemove = filepath.Join(r.source, "deploy", "preremove.sh")
	info.Scripts.PostRemove = filepath.Join(r.source, "deploy", "postremove.sh")
	for _, e := range entries {
		if e.root == "" {
			continue
		}
		from := filepath.Join(dir, filepath.FromSlash(e.path))
		if err := errors.Join(os.MkdirAll(filepath.Dir(from), 0o755), os.WriteFile(from, e.text, 0o644)); err != nil {
			return "", err
		}
		c := &files.Content{Source: from, Destination: e.root, FileInfo: &files.ContentFileInfo{Mode: e.mode, MTime: r.date}}
		if e.conf {
			c.Type = files.TypeConfigNoReplace
		}
		info.Contents = append(info.Contents, c)
	}
	info = nfpm.WithDefaults(info)
	p, err := nfpm.Get(format)
	if err != nil {
		return "", err
	}
	if err := nfpm.PrepareForPackager(info, format); err != nil {
		return "", err
	}
	name := p.ConventionalFileName(info)
	var b bytes.Buffer
	if err := p.Package(info, &b); err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return name, os.WriteFile(filepath.Join(r.out, name), b.Bytes(), 0o644)
}
