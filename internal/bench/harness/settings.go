package harness

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"rmq/internal/measure/results"
)

// file returns where the outcome of the search is kept between runs. The name covers all that the best setting depends
// on, so another machine or version finds none.
func (s *search) file() string {
	p := s.run.p
	c := s.rep.Cell
	key := []any{c.ID(), results.WorkloadVersion, p.Base.Workers, p.Base.OpenWindow, p.Search, p.Version}
	if version := driverAbilities(p.Drivers[c.Driver]).Version; version != nil {
		key[len(key)-1] = version(c)
	}
	if env := s.run.env; env != nil {
		key = append(key, env.Host.CPUModel, env.Host.CPUs, env.Host.Kernel, env.Disk.FSType, env.Disk.Device)
	}
	return filepath.Join(p.SettingsDir, fmt.Sprintf("%.16x.json", sha256.Sum256(fmt.Appendln(nil, key...))))
}

// keeps reports whether the search is kept between runs. A running cluster and other hosts can change unnoticed.
func (s *search) keeps() bool {
	return s.run.p.SettingsDir != "" && s.run.p.Elsewhere == nil && s.rep.Cell.Extra["target"] == ""
}

// recall adopts the outcome of the same search in an earlier run, and reports whether there was one.
func (s *search) recall() bool {
	if !s.keeps() || s.run.p.SearchAgain {
		return false
	}
	var kept results.Search
	text, err := os.ReadFile(s.file())
	if err == nil {
		err = json.Unmarshal(text, &kept)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.run.p.Progress(Progress{Phase: "warning", Detail: fmt.Sprintf("cannot read %s, searching again: %v", s.file(), err)})
	}
	same := slices.EqualFunc(kept.Tries, s.Tries, func(a, b results.Try) bool { return maps.Equal(a.Setting, b.Setting) })
	if err != nil || !same || kept.Cell != s.Cell || kept.Won < 0 || kept.Won >= len(s.Tries) {
		return false
	}
	s.Search = kept
	return true
}

// keep stores the outcome for later runs, unless the fastest setting has failed: that may have been the machine.
func (s *search) keep() {
	failed := func(t results.Try) bool { return t.Why != "" && t.MedianPerS() >= s.Tries[s.Won].MedianPerS() }
	if !s.keeps() || slices.ContainsFunc(s.Tries, failed) {
		return
	}
	kept := s.Search
	if kept.FromRun == "" {
		kept.FromRun = s.run.p.RunID
	}
	text, err := json.Marshal(kept)
	if err == nil {
		err = results.WriteFileAtomic(s.file(), text)
	}
	if err != nil {
		s.run.p.Progress(Progress{Phase: "warning", Detail: "cannot keep the settings for the next run: " + err.Error()})
	}
}
