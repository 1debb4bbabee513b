package logs

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/vfs"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/guest"
	"rmq/internal/lab/ring"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// patience bounds the wait for counters, and for a log to close.
const patience = 2 * time.Minute

// ringSlots are for all threads together, and last the fastest log for a tenth of a second or more. Tests change it.
var ringSlots = 1 << 20

// session is one log under load. It implements [harness.Session], and the methods that package bench needs of a guest.
type session struct {
	driver    *Driver
	config    harness.Config
	process   *process        // nil once the log is closed
	life      context.Context //nolint:containedctx // Counters and Close have none, and must not hold up an interrupt
	options   guest.Args
	target    results.Target
	overhead  int64
	compilers cluster.Compilers
	rings     []*ring.Ring
	failure   func() error
	killed    atomic.Bool
	logNanos  atomic.Int64
}

func (s *session) open(ctx context.Context) error {
	d := s.driver
	c := s.config
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return err
	}
	segment := cmp.Or(c.SegmentBytes, 1<<30)
	s.target = results.Target{Name: d.title, Builds: d.builds, Config: d.settings(c.Cell, segment), JVM: strings.Join(d.jvm, " ")}
	s.options = guest.NewArgs()
	for key, value := range s.target.Config {
		s.options.Set(key, value)
	}
	s.options.Set("dir", dir)
	s.options.Set("flush", c.Cell.Flush)
	s.options.SetInt("segment", segment)
	s.options.Set("topics", strings.Join(c.Topics, ","))
	s.options.SetInt("queues", int64(c.Cell.Queues))

	opened, err := s.process.call(ctx, "open", s.options, nil)
	if opened.Values != nil && opened.Get("protocol") != guest.Protocol || opened.Get("sizes") == "" && factor.Outline(c.Cell.Level).Sized() {
		return fmt.Errorf("it was installed for another version of rmqbench: %s", d.advice())
	}
	s.life = context.WithoutCancel(ctx) // that of Open may end with it
	s.target.Version = cmp.Or(opened.Get("version"), peer.JarVersion(d.home, d.jar))
	s.overhead = opened.Int("overhead")
	s.compilers = cluster.WatchCompilers(c.WarmUp, s.process.PID())
	s.failure = sync.OnceValue(func() error {
		return errors.New(cmp.Or(s.count().Get("failure"), "the append failed"))
	})
	return err
}

func (s *session) Abilities() harness.SessionAbilities {
	return harness.SessionAbilities{Target: &s.target, StoreDir: s.config.Dir}
}

// Config is empty, because a run keeps one as that of rmq. The target has the settings.
func (s *session) Config() map[string]string { return nil }

func (s *session) Sender([]*harness.Op) (harness.Sender, error) { return nil, errors.ErrUnsupported }

func (s *session) Thread(ctx context.Context, l ring.Load) (*ring.Ring, error) {
	s.life = ctx
	r, err := ring.New(ringSlots >> bits.Len(uint(l.Threads-1)))
	if err != nil {
		return nil, err
	}
	s.rings = append(s.rings, r)
	_, err = s.process.call(ctx, "load", guest.LoadArgs(r, l), nil)
	return r, err
}

func (s *session) RecordBytes() int64 { return int64(s.config.Cell.SizeBytes) + s.overhead }

func (s *session) Failure() error { return s.failure() }

func (s *session) Kill() {
	s.killed.Store(true)
	s.process.Kill()
}

func (s *session) Err() error {
	if s.process.Running() || s.killed.Load() {
		return nil
	}
	return s.process.ended()
}

// count returns the counters of the log; none if the process has ended.
func (s *session) count() guest.Args {
	ctx, cancel := context.WithTimeout(s.life, patience)
	defer cancel()
	counts, _ := s.process.call(ctx, "count", guest.NewArgs(), nil) // Err has the reason
	return counts
}

// Counters counts the CPU time in which the guest makes the load as that of a client.
func (s *session) Counters() harness.Counters {
	counts := s.count()
	c := harness.Counters{
		LogBytes: counts.Int("bytes"), Unprepared: counts.Int("unprepared"), CompileNanos: s.compilers.Nanos(), ClientNanos: new(int64),
	}
	if counts.Has("syncs") {
		c.Flushes = new(counts.Int("syncs"))
	}
	for _, r := range s.rings {
		*c.ClientNanos += r.MakeNanos.Load()
	}
	if c.AddProcess(s.process.PID()); c.CPUNanos != nil {
		// The generator's time is an estimate, which must not turn back the clock of the log.
		s.logNanos.Store(max(s.logNanos.Load(), *c.CPUNanos-*c.ClientNanos))
		*c.CPUNanos = s.logNanos.Load()
	}
	return c
}

func (s *session) Sync(context.Context) error { return vfs.OS.SyncFS(s.config.Dir) }

// Verify reads the log in a new process, so that the measured one compiles no code for it.
func (s *session) Verify(ctx context.Context, a *harness.Auditor) error {
	if err := s.Close(); err != nil {
		return err
	}
	reader, err := s.driver.start(ctx, false)
	if err != nil {
		return err
	}
	var last int64
	response, err := reader.call(ctx, "read", s.options, func(r io.Reader) (err error) {
		last, err = s.audit(r, a)
		return err
	})
	if response.Has("error") {
		a.ScanEnded(last, last, err) // a log that does not recover is a result
		err = nil
	}
	return errors.Join(err, reader.end())
}

// audit passes records to the auditor, and returns the offset of the last.
func (s *session) audit(r io.Reader, a *harness.Auditor) (offset int64, err error) {
	each := int32(s.config.Cell.Queues)
	current := int32(guest.Scan)
	reader := a.Queue("log", 0) // a log without queues is its only one
	var header [guest.RecordHeader]byte
	buf := make([]byte, factor.MaxSizeBytes)
	for {
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return offset, err
		}
		queue := int32(binary.BigEndian.Uint32(header[:]))
		if queue == guest.End {
			return offset, nil
		}
		offset = int64(binary.BigEndian.Uint64(header[4:]))
		size := binary.BigEndian.Uint32(header[12:])
		if size > factor.MaxSizeBytes {
			return offset, fmt.Errorf("the record at %d has %d bytes", offset, size)
		}
		body := buf[:size]
		if _, err := io.ReadFull(r, body); err != nil {
			return offset, err
		}

		if queue == guest.Scan {
			a.Scan(offset, body)
		} else if queue != current {
			current = queue
			reader = a.Queue(s.config.Topics[queue/each], queue%each)
		}
		if queue != guest.Scan || !s.driver.queues {
			reader.Body(offset, body)
		}
	}
}

// Close closes the log, and hands a sound process back to the driver.
func (s *session) Close() (err error) {
	p := s.process
	if p == nil {
		return nil
	}
	s.process = nil
	keep := !s.driver.kill && p.Running() && s.life.Err() == nil
	if keep {
		ctx, cancel := context.WithTimeout(s.life, patience)
		defer cancel()
		_, err = p.call(ctx, "close", guest.NewArgs(), nil)
	}
	if keep && err == nil {
		s.driver.kept[s.config.Cell.Flush] = p
	} else {
		err = errors.Join(err, p.end())
	}
	for _, r := range s.rings {
		err = errors.Join(err, r.Close())
	}
	return err
}
