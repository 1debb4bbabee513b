package results

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// InputsDir is the directory of a run with copies of the files that it needs to be repeated.
const InputsDir = "inputs"

// maxInputBytes bounds a file of which a run keeps a copy.
const maxInputBytes = 64 << 20

// KeepInputs copies files into the run, and lists them in m. files has their paths by the names that m gets.
func (s *Store) KeepInputs(m *Manifest, files map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if st, err := os.Stat(files[name]); m.Kept[name] != "" || err != nil || !st.Mode().IsRegular() || st.Size() > maxInputBytes {
			continue
		}
		kept := filepath.Base(files[name])
		if slices.Contains(slices.Collect(maps.Values(m.Kept)), kept) {
			kept = fmt.Sprintf("%d-%s", len(m.Kept)+1, kept)
		}
		content, err := os.ReadFile(files[name])
		if err = errors.Join(err, os.MkdirAll(filepath.Join(s.dir, InputsDir), 0o755)); err != nil {
			return err
		}
		if err := WriteFileAtomic(filepath.Join(s.dir, InputsDir, kept), content); err != nil {
			return err
		}
		if m.Kept == nil {
			m.Kept = map[string]string{}
		}
		m.Kept[name] = kept
	}
	return nil
}

// addInputs passes those copies to add that have at most so many bytes, and that the user has not removed.
func (s *Store) addInputs(m *Manifest, most int, add func(name string, b []byte) error) error {
	for _, kept := range slices.Sorted(maps.Values(m.Kept)) {
		name := filepath.Join(InputsDir, filepath.Base(kept))
		content, err := os.ReadFile(filepath.Join(s.dir, name))
		if err == nil && len(content) <= most {
			err = add(name, content)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
