package results

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// ArchiveSuffix ends the names of archives that hold a run.
const ArchiveSuffix = ".tar.gz"

// detail selects how much of a run an archive keeps besides its results. Each level keeps less than the one before.
type detail int

const (
	everything  detail = iota // the files as they are
	wholePhases               // no histograms of single seconds, no list of the slowest messages
	responses                 // of the histograms only that of the response
	figures                   // no histograms, no series and no large inputs
)

// Archive writes the run as a compressed archive, with as much detail as fits; most is the limit in bytes. Reports made
// from the archive have the same figures as those made from the run.
func (s *Store) Archive(w io.Writer, most int64) error {
	for keep := everything; ; keep++ {
		var b bytes.Buffer
		if err := s.archive(&b, keep); err != nil {
			return err
		}
		if int64(b.Len()) <= most {
			_, err := w.Write(b.Bytes())
			return err
		}
		if keep == figures {
			return fmt.Errorf("%s takes %s as an archive, and %s are allowed: measure fewer settings",
				s.dir, FormatBytes(float64(b.Len())), FormatBytes(float64(most)))
		}
	}
}

// archive writes the run at one level of detail. The same run gives the same bytes.
func (s *Store) archive(w io.Writer, keep detail) error {
	run, err := s.Load()
	if err != nil {
		return err
	}

	packed, err := gzip.NewWriterLevel(w, gzip.BestCompression)
	if err != nil {
		return err
	}
	out := tar.NewWriter(packed)
	add := func(name string, b []byte) error {
		// The time comes from the run, not from the clock, so that the bytes are reproducible.
		head := &tar.Header{
			Name:    filepath.ToSlash(name),
			Mode:    0o644,
			Size:    int64(len(b)),
			ModTime: run.Manifest.Started,
		}
		if err := out.WriteHeader(head); err != nil {
			return err
		}
		_, err := out.Write(b)
		return err
	}

	err = s.addFiles(run, keep, add)
	cuts, listErr := withAdded(s.dir, nil)
	for _, cut := range cuts {
		err = cmp.Or(err, (&Store{dir: cut.Dir}).addFiles(cut, keep, func(name string, b []byte) error {
			return add(filepath.Join(RunsDir, filepath.Base(cut.Dir), name), b)
		}))
	}
	return errors.Join(err, listErr, out.Close(), packed.Close())
}

// addFiles passes the files of the run to add.
func (s *Store) addFiles(run *Run, keep detail, add func(name string, b []byte) error) error {
	for _, name := range []string{ManifestFile, EnvFile, ProbeFile, powerCutFile} {
		b, err := os.ReadFile(filepath.Join(s.dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // not every run has all of them
		}
		if err == nil {
			err = add(name, withoutDataDir(b, run))
		}
		if err != nil {
			return err
		}
	}

	most := maxInputBytes
	if keep == figures {
		most = 256 << 10
	}
	if err := s.addInputs(run.Manifest, most, add); err != nil {
		return err
	}

	// Files of one kind compress better next to each other.
	for _, name := range []string{ResultFile, SeriesFile, HistFile} {
		for _, c := range run.Cells {
			for _, rep := range c.Reps {
				b, err := s.detailed(name, rep, keep)
				if err == nil {
					err = add(filepath.Join(RepPath(c.Cell, rep.Block), name), b)
				}
				if err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// withoutDataDir shortens the directory of the stores to "data" in a JSON file. Archives are published, and that path
// often has the name of a user.
func withoutDataDir(file []byte, run *Run) []byte {
	env := run.Env
	// Several directories are the levels of a factor, and a part of the IDs.
	if env == nil || len(run.Manifest.Dirs) > 0 || !filepath.IsAbs(env.Disk.Dir) {
		return file
	}
	quoted, _ := json.Marshal(env.Disk.Dir) // a string always has an encoding
	dir := string(quoted[:len(quoted)-1])
	return []byte(strings.NewReplacer(dir+`"`, `"data"`, dir+"/", `"data/`).Replace(string(file)))
}

// detailed returns a file of a repetition, reduced to the detail that the archive keeps.
func (s *Store) detailed(name string, rep *Rep, keep detail) ([]byte, error) {
	switch {
	case name == ResultFile && keep > everything:
		short := *rep
		// Change copies: rep and its results belong to the caller.
		for _, part := range []**Result{&short.Closed, &short.Open} {
			if *part != nil {
				less := **part
				less.Worst = nil
				less.Events = slices.DeleteFunc(slices.Clone(less.Events), func(e Event) bool {
					return e.Kind == EventGC || e.Kind == EventFlush && e.Node != "" // there can be thousands
				})
				*part = &less
			}
		}
		return json.Marshal(&short)
	case name == HistFile && keep > everything:
		hists, err := s.Hists(rep.Cell, rep.Block)
		if err != nil {
			return nil, err
		}
		hists = slices.DeleteFunc(hists, func(h Hist) bool {
			notResponse := keep >= responses && h.Name != HistResponse
			return !h.Whole || notResponse || keep == figures
		})
		return EncodeHists(hists)
	case name == SeriesFile && keep == figures:
		b, err := json.Marshal(fileHead{Schema: SchemaVersion})
		return append(b, '\n'), err
	}
	return os.ReadFile(filepath.Join(s.RepDir(rep.Cell, rep.Block), name))
}

// mostUnpacked bounds the unpacked size of an archive, which may come from anywhere.
const mostUnpacked = 1 << 30

// Unpack writes the run in an archive to dir.
func Unpack(r io.Reader, dir string) error {
	packed, err := gzip.NewReader(r)
	if err != nil {
		return err
	}
	in := tar.NewReader(io.LimitReader(packed, mostUnpacked))
	for {
		head, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		// Accept only regular files whose names stay inside dir.
		name := path.Clean(head.Name)
		inside := filepath.IsLocal(name) && !strings.Contains(name, `\`)
		if head.Typeflag != tar.TypeReg || !inside {
			return fmt.Errorf("%q is no file of a run", head.Name)
		}

		b, err := io.ReadAll(in)
		if err != nil {
			return err
		}
		to := filepath.Join(dir, filepath.FromSlash(head.Name))
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(to, b, 0o644); err != nil {
			return err
		}
	}
}
