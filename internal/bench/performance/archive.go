package performance

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"rmq/internal/bench/sweep"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// Every clone gets the archive, so a run keeps its figures, and histograms only if they fit into these bytes.
const (
	bytesPerRun         = 24 << 10
	bytesPerMeasurement = 2 << 10
)

// wholeFiles are the results that are not part of a run.
var wholeFiles = append([]string{sweep.StoppedFile}, results.OlderFiles...)

// Pack returns the steps in dir as one archive, without stores, logs and programs. The same steps give the same bytes.
func Pack(dir string) ([]byte, error) {
	r, err := Open(dir)
	if err != nil {
		return nil, err
	}
	abs, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	packed, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	p := packer{dir: abs, out: tar.NewWriter(packed), header: tar.Header{Mode: 0o644, ModTime: r.usual().Started}}

	points, err := fs.Glob(os.DirFS(dir), topics+"/*-*")
	if err != nil {
		return nil, err
	}
	for _, step := range slices.Concat(r.steps, points) {
		if err := errors.Join(p.addRun(step), p.addFiles(step)); err != nil {
			return nil, err
		}
	}
	err = errors.Join(p.addSettings(r), p.out.Close(), packed.Close())
	return b.Bytes(), err
}

type packer struct {
	dir    string // absolute
	out    *tar.Writer
	header tar.Header // of all files, but for name and size
}

func (p packer) add(name string, content []byte) error {
	if !strings.HasSuffix(name, results.HistFile) {
		// The errors of servers name their files, and that path often has the name of a user.
		content = bytes.ReplaceAll(content, []byte(p.dir+"/"), nil)
	}
	header := p.header
	header.Name = name
	header.Size = int64(len(content))
	if err := p.out.WriteHeader(&header); err != nil {
		return err
	}
	_, err := p.out.Write(content)
	return err
}

func (p packer) addFiles(step string) error {
	for _, name := range wholeFiles {
		content, err := os.ReadFile(filepath.Join(p.dir, step, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if err := p.add(path.Join(step, name), content); err != nil {
			return err
		}
	}
	return nil
}

// settingsDir is where the runs of make report keep the outcomes of their searches.
const settingsDir = "cache/rmqbench/settings"

// addSettings adds the settings of rivals that the pieces have used. Their names cover the rival's version and the machine, so
// the next report searches only for what has changed.
func (p packer) addSettings(r *Report) error {
	used := map[[2]string]bool{} // by cell, and the run that has searched
	for _, step := range r.stepsOf(piecePrefix) {
		m := r.runs[step].Run().Manifest
		for _, c := range m.Cells {
			if s := m.SearchOf(c); s != nil && factor.IsOther(c.Driver) {
				used[[2]string{s.Cell, cmp.Or(s.FromRun, m.RunID)}] = true
			}
		}
	}
	names, err := fs.Glob(os.DirFS(p.dir), settingsDir+"/*.json")
	if err != nil {
		return err
	}
	for _, name := range names {
		content, err := os.ReadFile(filepath.Join(p.dir, name))
		var s results.Search
		if err == nil && json.Unmarshal(content, &s) == nil && used[[2]string{s.Cell, s.FromRun}] {
			err = p.add(name, content)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addRun adds the files that the run of a step would have in an archive of its own.
func (p packer) addRun(step string) error {
	own, err := archiveOf(filepath.Join(p.dir, step))
	if errors.Is(err, results.ErrNoRun) {
		return nil
	}
	if err != nil {
		return err
	}
	for in := tar.NewReader(own); ; {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		content, err := io.ReadAll(in)
		if err != nil {
			return err
		}
		if err := p.add(path.Join(step, header.Name), content); err != nil {
			return err
		}
	}
}

// archiveOf returns the run in dir as a tar stream.
func archiveOf(dir string) (io.Reader, error) {
	store, err := results.Open(dir)
	if err != nil {
		return nil, err
	}
	m, err := store.Manifest()
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	measurements := int64(len(slices.Concat(m.Order...)))
	if filepath.Base(dir) == durability {
		measurements *= 2 // each of its rounds has two loads
	}
	// Long measurements have more events.
	most := (bytesPerRun + bytesPerMeasurement*measurements) * max(1, int64(m.DurS/10))
	if err := store.Archive(&b, most); err != nil {
		return nil, err
	}
	return gzip.NewReader(&b)
}
