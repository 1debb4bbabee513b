package shape

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"rmq/internal/measure/traffic"
)

// Trace is a file of recorded traffic that has been checked.
type Trace struct {
	*traffic.File
	Path string
	file os.FileInfo // when it was checked
}

// scanned has the traces that this process has read. A cell names its trace by [Trace.ID] alone, so that a copy of the
// file gives the same cell.
var scanned struct {
	sync.Mutex
	traces []*Trace
}

// FindTrace returns the trace in a file, which it reads only once, or a trace of an earlier call by its ID.
func FindTrace(name string) (*Trace, error) {
	scanned.Lock()
	defer scanned.Unlock()
	for _, t := range slices.Backward(scanned.traces) {
		if t.ID() == name || t.Path == name && t.unchanged() == nil {
			return t, nil
		}
	}

	file, err := os.Stat(name)
	if err != nil {
		return nil, fmt.Errorf("%w: name a CSV export, or a file that rmqbench trace has written", errors.Unwrap(err))
	}
	if !file.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file: write one with rmqbench trace STORE --out FILE")
	}
	checked, err := traffic.Scan(name)
	if err != nil {
		return nil, err
	}
	t := &Trace{File: checked, Path: name, file: file}
	scanned.traces = append(scanned.traces, t)
	return t, nil
}

// ID identifies the values of the trace.
func (t *Trace) ID() string { return fmt.Sprintf("%012x", t.Sum>>16) }

// unchanged returns an error if the file is no longer the one that was checked.
func (t *Trace) unchanged() error {
	now, err := os.Stat(t.Path)
	if err == nil && (now.Size() != t.file.Size() || !now.ModTime().Equal(t.file.ModTime())) {
		return t.changed()
	}
	return err
}

func (t *Trace) changed() error {
	return fmt.Errorf("the trace %s has changed during the run: replay a copy that nothing writes to", t.Path)
}

// perS returns the mean rate. The last millisecond counts too, so a trace of one moment has a rate.
func (t *Trace) perS() float64 {
	return float64(t.Messages) / (t.Span + time.Millisecond).Seconds()
}

// Describe implements [Shape].
func (t *Trace) Describe(o *Outline) {
	*o = Outline{
		MinSize:  t.MinSize,
		MeanSize: max(1, int((t.Bytes+t.Messages/2)/t.Messages)),
		MaxSize:  t.MaxSize,
		PerS:     t.perS(),
		Messages: t.Messages,
	}
}

// Apply implements [Shape]. The rate of the part sets the speed.
func (t *Trace) Apply(from Source, p Part) (Source, error) {
	from.Close()
	r := &replay{trace: t, topics: p.Topics, speed: p.PerS / t.perS()}
	if err := r.rewind(); err != nil {
		return nil, err
	}
	return r, nil
}

// replay reads a trace while it is sent.
type replay struct {
	trace  *Trace
	topics int     // a server warms up with fewer than the trace has
	speed  float64 // 0: the trace repeats, without times
	rows   *traffic.Reader
	left   int64
}

func (r *replay) rewind() (err error) {
	r.Close()
	if err := r.trace.unchanged(); err != nil {
		return err
	}
	r.rows, err = r.trace.Open()
	if err == nil {
		r.left = r.trace.Messages
	}
	return err
}

func (r *replay) Next(m *Message) (err error) {
	if r.left == 0 {
		if r.speed > 0 {
			m.At = Never
			return r.trace.unchanged()
		}
		if err := r.rewind(); err != nil {
			return err
		}
	}
	r.left--
	*m, err = r.rows.Next()
	if errors.Is(err, io.EOF) || m.SizeBytes > r.trace.MaxSize || m.Queue >= r.trace.Queues || m.At > r.trace.Span {
		return r.trace.changed()
	}
	m.Topic %= r.topics
	if r.speed > 0 {
		m.At = time.Duration(float64(m.At) / r.speed)
	}
	return err
}

func (r *replay) Close() {
	if r.rows != nil {
		r.rows.Close()
		r.rows = nil
	}
}
