package results

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"rmq/internal/base/host"
	"rmq/replication/modes"
)

// Names inside a run's directory.
const (
	ManifestFile = "manifest.json"
	EnvFile      = "env.json"
	ProbeFile    = "probe.json"
	CellsDir     = "cells"
	ResultFile   = "result.json"
	HistFile     = "hist.bin"
	SeriesFile   = "series.ndjson"
	HistoryFile  = "history.jsonl"
)

// Store is the directory of one run. Each file is written under a temporary name and then renamed, so that readers see
// the old file, the new one or none. Methods are safe for concurrent use.
type Store struct {
	dir string
	mu  sync.Mutex

	gathered *gathered // nil unless [Gather] made the store
}

// Create makes dir ready for a new run and writes its manifest. It returns [ErrExists] if dir already holds a run, or
// [ErrNotWritable]. After an error nothing new remains.
func Create(dir string, m *Manifest) (*Store, error) {
	if _, err := os.Stat(filepath.Join(dir, ManifestFile)); err == nil {
		return nil, fmt.Errorf("%s: %w: choose another --out or remove it", dir, ErrExists)
	}

	made, err := firstMissing(dir)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, notWritable(dir, err)
	}

	s := &Store{dir: dir}
	if err := s.WriteManifest(m); err != nil {
		if made != "" {
			_ = host.RemoveAll(made) // only the directories created just now, which hold no results
		}
		return nil, notWritable(dir, err)
	}
	return s, nil
}

// firstMissing is the topmost directory of dir's path that does not exist yet, or "".
func firstMissing(dir string) (string, error) {
	missing := ""
	for d := filepath.Clean(dir); ; d = filepath.Dir(d) {
		st, err := os.Stat(d)
		switch {
		case err == nil && !st.IsDir():
			return "", fmt.Errorf("%s: %w: %s is not a directory: choose another --out", dir, ErrNotWritable, d)
		case err == nil:
			return missing, nil
		case errors.Is(err, fs.ErrNotExist):
			missing = d
		case errors.Is(err, fs.ErrPermission):
			return "", notWritable(dir, err)
		default:
			return "", fmt.Errorf("%s: %w: a part of the path is not a directory: choose another --out",
				dir, ErrNotWritable)
		}
		if d == filepath.Dir(d) {
			return missing, nil
		}
	}
}

// notWritable wraps err in [ErrNotWritable]. It drops the path that err carries, because the message names dir.
func notWritable(dir string, err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		err = pe.Err
	}
	return fmt.Errorf("%s: %w (%w): choose another --out", dir, ErrNotWritable, err)
}

// Open opens the directory of a run. It reads the manifest, so a directory without one, of
// another schema or with a damaged one is refused at once.
func Open(dir string) (*Store, error) {
	s := &Store{dir: dir}
	if _, err := s.Manifest(); err != nil {
		return nil, err
	}
	return s, nil
}

// Dir is the run's directory.
func (s *Store) Dir() string { return s.dir }

// RepDir is the directory of one repetition of a cell; "" if it was gathered and has no files.
func (s *Store) RepDir(c Cell, block int) string {
	if s.gathered != nil {
		return s.gathered.sources[RepPath(c, block)]
	}
	return filepath.Join(s.dir, RepPath(c, block))
}

// RepPath is RepDir relative to the run's directory.
func RepPath(c Cell, block int) string {
	return filepath.Join(CellsDir, c.ID(), strconv.Itoa(block))
}

// WriteManifest stamps the schema version and the modes, and replaces manifest.json.
func (s *Store) WriteManifest(m *Manifest) error {
	m.Modes = slices.DeleteFunc(modes.Plugins(), func(mode modes.Mode) bool {
		return !slices.ContainsFunc(m.Cells, func(c Cell) bool { return c.Repl == mode.Name })
	})
	m.Schema = SchemaVersion
	return s.writeJSON(ManifestFile, m)
}

// WriteEnv replaces env.json.
func (s *Store) WriteEnv(e *Env) error {
	e.Schema = SchemaVersion
	return s.writeJSON(EnvFile, e)
}

// WriteProbe replaces probe.json.
func (s *Store) WriteProbe(p *Probe) error {
	p.Schema = SchemaVersion
	return s.writeJSON(ProbeFile, p)
}

// WriteRep writes one repetition: histograms and series first, result.json last, so that a
// repetition with a result is whole. Writing it again, with the open part added, replaces it.
func (s *Store) WriteRep(r *Rep, hists []Hist, series []Row) error {
	dir := RepPath(r.Cell, r.Block)
	hb, err := EncodeHists(hists)
	if err != nil {
		return err
	}

	var sb bytes.Buffer
	enc := json.NewEncoder(&sb)
	if err := enc.Encode(fileHead{Schema: SchemaVersion}); err != nil {
		return err
	}
	for i := range series {
		if err := enc.Encode(&series[i]); err != nil {
			return fmt.Errorf("encode series row %d: %w", i, err)
		}
	}

	if err := s.WriteArtifact(filepath.Join(dir, HistFile), hb); err != nil {
		return err
	}
	if err := s.WriteArtifact(filepath.Join(dir, SeriesFile), sb.Bytes()); err != nil {
		return err
	}
	return s.WriteResult(r)
}

// WriteResult replaces result.json of a repetition whose other files are there.
func (s *Store) WriteResult(r *Rep) error {
	r.Schema = SchemaVersion
	return s.writeJSON(filepath.Join(RepPath(r.Cell, r.Block), ResultFile), r)
}

// fileHead begins every JSON file, and is the first line of series.ndjson.
type fileHead struct {
	Schema int `json:"schema"`
}

// AppendHistory adds lines to history.jsonl, except those that it has already.
func (s *Store) AppendHistory(lines []HistoryLine) error {
	path := filepath.Join(s.dir, HistoryFile)
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	b := bytes.NewBuffer(old)
	for _, l := range lines {
		l.Schema = SchemaVersion
		line, err := json.Marshal(l)
		if err != nil {
			return err
		}
		if !bytes.Contains(old, line) {
			b.Write(append(line, '\n'))
		}
	}
	return s.WriteArtifact(HistoryFile, b.Bytes())
}

// writeJSON replaces a file of the run with v as indented JSON.
func (s *Store) writeJSON(name string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	return s.WriteArtifact(name, append(b, '\n'))
}

// WriteArtifact atomically replaces a file in the run's directory, a report for instance.
func (s *Store) WriteArtifact(name string, b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return WriteFileAtomic(filepath.Join(s.dir, name), b)
}

// WriteFileAtomic writes a temporary file in the directory of path, syncs it and renames it to path. It creates the
// directory if necessary. After an error the old file stays and the temporary one is gone.
func WriteFileAtomic(path string, b []byte) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, "."+filepath.Base(path)+".*")
	if err != nil {
		return err
	}

	_, err = f.Write(b)
	err = cmp.Or(err, f.Sync(), f.Chmod(0o644), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the temporary file; the error above matters more
	}
	return err
}

// readJSON reads a file whose first field is its schema version. want describes its content for a [DamagedError].
func readJSON[T any](path, want string) (*T, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	v := new(T)
	return v, decodeJSON(path, want, b, v)
}

// readMain reads the file that makes dir a run of its kind, or returns [ErrNoRun].
func readMain[T any](dir, name, want string) (*T, error) {
	v, err := readJSON[T](filepath.Join(dir, name), want)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, fmt.Errorf("%s: %w: name one with a %s", dir, ErrNoRun, name)
	}
	return v, err
}

// readOptional returns nil for a file that does not exist.
func readOptional[T any](dir, name, want string) (*T, error) {
	v, err := readJSON[T](filepath.Join(dir, name), want)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return v, err
}

// decodeJSON decodes b, which was read from path, into v. It checks the schema version first, so that a file of another
// version is not reported as damaged.
func decodeJSON(path, want string, b []byte, v any) error {
	var head fileHead
	if err := json.Unmarshal(b, &head); err != nil {
		return &DamagedError{Path: path, Want: want, Err: err}
	}
	if head.Schema != SchemaVersion {
		return &SchemaError{Path: path, Got: head.Schema, Want: SchemaVersion}
	}

	if err := json.Unmarshal(b, v); err != nil {
		return &DamagedError{Path: path, Want: want, Err: err}
	}
	return nil
}

// Manifest reads manifest.json, and adds its replication modes to the registry.
func (s *Store) Manifest() (*Manifest, error) {
	if s.gathered != nil {
		return s.gathered.Manifest, nil
	}
	m, err := readMain[Manifest](s.dir, ManifestFile, "a run manifest (JSON)")
	if err != nil {
		return nil, err
	}
	if err := modes.Add(m.Modes...); err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(s.dir, ManifestFile), err)
	}
	return m, nil
}

// Run is a run read back.
type Run struct {
	Dir      string
	Manifest *Manifest
	Env      *Env   // nil when the run ended before it was written
	Probe    *Probe // nil when there was none
	Cells    []*CellRuns
}

// CellRuns is one cell with its repetitions, by block.
type CellRuns struct {
	Cell Cell
	Reps []*Rep
}

// Measurements yields each part of each repetition.
func (c *CellRuns) Measurements(yield func(*Rep, *Result) bool) {
	(&Run{Cells: []*CellRuns{c}}).Measurements(yield)
}

// Measurements yields each part of each repetition, cell by cell.
func (r *Run) Measurements(yield func(*Rep, *Result) bool) {
	for _, c := range r.Cells {
		for _, rep := range c.Reps {
			for _, part := range rep.Parts() {
				if !yield(rep, part) {
					return
				}
			}
		}
	}
}

// ReadRun is [Open] and [Store.Load].
func ReadRun(dir string) (*Run, error) {
	return (&Store{dir: dir}).Load()
}

// Load reads the whole run except histograms and series. It judges the results by the rules of this version and with
// the probe as it was at the end of the run, so that runs of different versions are graded alike. Cells come in the
// order of the manifest. A repetition without a result is skipped if the run is incomplete or the cell turned out to
// be absent; otherwise it is an error.
func (s *Store) Load() (*Run, error) {
	if s.gathered != nil {
		return s.gathered.Run, nil
	}
	m, err := s.Manifest()
	if err != nil {
		return nil, err
	}

	r := &Run{Dir: s.dir, Manifest: m}
	if r.Env, err = readOptional[Env](s.dir, EnvFile, "an environment record (JSON)"); err != nil {
		return nil, err
	}
	if r.Probe, err = readOptional[Probe](s.dir, ProbeFile, "a probe record (JSON)"); err != nil {
		return nil, err
	}

	for i, c := range m.Cells {
		cr := &CellRuns{Cell: c}
		for block, order := range m.Order {
			if !slices.Contains(order, i) {
				continue
			}
			rep, err := readJSON[Rep](filepath.Join(s.RepDir(c, block), ResultFile), "a result (JSON)")
			if errors.Is(err, fs.ErrNotExist) && (!m.Complete || m.IsAbsent(c)) {
				continue
			}
			if err != nil {
				return nil, missing(err, "a result (JSON), for the run is complete")
			}

			for _, part := range rep.Parts() {
				// Without a record of the environment a result keeps the grade that the run gave it.
				if r.Env != nil || part.Grade == "" {
					r.Judge(c, part)
				}
			}
			cr.Reps = append(cr.Reps, rep)
		}
		r.Cells = append(r.Cells, cr)
	}
	return r, nil
}

// Check reads the histograms and series of every repetition of r, so that a damaged one is found
// before any of the run is shown.
func (s *Store) Check(r *Run) error {
	for _, c := range r.Cells {
		for _, rep := range c.Reps {
			if _, err := s.Hists(c.Cell, rep.Block); err != nil {
				return err
			}
			if _, err := s.Series(c.Cell, rep.Block); err != nil {
				return err
			}
		}
	}
	return nil
}

// missing turns the absence of a file that belongs to a run into a [*DamagedError].
func missing(err error, want string) error {
	pe, ok := errors.AsType[*fs.PathError](err)
	if ok && errors.Is(err, fs.ErrNotExist) {
		return &DamagedError{
			Path: pe.Path,
			Want: want,
			Err:  errors.New("the file is missing"),
		}
	}
	return err
}

// Hists reads the histograms of one repetition.
func (s *Store) Hists(c Cell, block int) ([]Hist, error) {
	if s.RepDir(c, block) == "" {
		return nil, nil
	}
	path := filepath.Join(s.RepDir(c, block), HistFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, missing(err, "histograms ("+histMagic+")")
	}
	hs, err := DecodeHists(b)
	if err != nil {
		return nil, &DamagedError{
			Path: path,
			Want: "histograms (" + histMagic + ")",
			Err:  err,
		}
	}
	return hs, nil
}

// Series reads the rows of one repetition.
func (s *Store) Series(c Cell, block int) ([]Row, error) {
	if s.RepDir(c, block) == "" {
		return nil, nil
	}
	path := filepath.Join(s.RepDir(c, block), SeriesFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, missing(err, "a time series")
	}

	var rows []Row
	sc := bufio.NewScanner(bytes.NewReader(b))
	sc.Buffer(nil, 1<<20)
	if !sc.Scan() {
		return nil, &DamagedError{Path: path, Want: "a schema line", Err: io.ErrUnexpectedEOF}
	}
	var head fileHead
	if err := decodeJSON(path, "a schema line", sc.Bytes(), &head); err != nil {
		return nil, err
	}

	for sc.Scan() {
		var r Row
		if err := json.Unmarshal(sc.Bytes(), &r); err != nil {
			// Lines count from 1, and the first one is the schema line.
			want := fmt.Sprintf("one JSON object per line (line %d)", len(rows)+2)
			return nil, &DamagedError{Path: path, Want: want, Err: err}
		}
		rows = append(rows, r)
	}
	if err := sc.Err(); err != nil {
		return nil, &DamagedError{Path: path, Want: "lines below 1 MiB", Err: err}
	}
	return rows, nil
}
