package harness

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/results"
	"rmq/message"
)

// fingerprints has the load of each version. Add a line for a new version, and never change one.
var fingerprints = map[int]string{
	2: "d22a87cf0e60d17b",
	3: "d22a87cf0e60d17b",
}

var errTaped = errors.New("enough messages")

// tape is a target that prints its first messages, without what depends on the clock.
type tape struct {
	Session
	to    io.Writer
	paced bool
	first int64
}

func (*tape) Name() string              { return "tape" }
func (*tape) Config() map[string]string { return nil }
func (*tape) Counters() Counters        { return Counters{} }
func (*tape) Close() error              { return nil }

func (t *tape) Open(_ context.Context, c Config) (Session, error) {
	fmt.Fprintln(t.to, c.Topics, c.Workers, c.BySlot, c.Cell.Producers)
	return t, nil
}

func (t *tape) Sender(ops []*Op) (Sender, error) {
	fmt.Fprintln(t.to, len(ops))
	return t, nil
}

func (t *tape) Encode(op *Op, m *message.Message) (int, error) {
	due := int64(binary.BigEndian.Uint64(m.Body))
	if op.Seq() == 0 {
		t.first = due
	}
	if t.paced {
		fmt.Fprintln(t.to, (due-t.first+500)/1000) // platforms round differently
	} else {
		fmt.Fprintln(t.to, op.Slot)
	}
	fmt.Fprintf(t.to, "%v %v %v %v %v\n", m.Topic, m.QueueID, []byte(m.Properties), m.Body[8:28], m.Body[ledger.HeaderBytes:])
	if op.Seq() == 700 {
		return 0, errTaped
	}
	return len(m.Body), nil
}

func (t *tape) Send(ops []*Op) {
	if !t.paced {
		fmt.Fprintln(t.to, len(ops))
	}
	for _, op := range ops {
		op.Complete()
	}
}

// Proves that the messages, their schedule and the way to count them do not change without results.WorkloadVersion.
func TestWorkloadVersion(t *testing.T) {
	sum := sha256.New()
	for _, c := range []results.Cell{{Keys: "uniform", Entropy: 1}, {Keys: "rr", Arrival: "uniform"}, {Keys: "zipf", Arrival: "poisson", Entropy: 0.5}} {
		c.Driver = "null"
		c.Topics = 5
		c.Queues = DefaultQueues
		c.SizeBytes = 100
		c.Producers = 3
		c.Window = 100
		paced := c.Arrival != ""
		task := Task{
			Workload: Workload{Cell: c, Duration: time.Hour, Workers: 1, Tags: paced, Keys: paced},
			Part:     results.PartClosed, RatePerS: 50_000, RunID: 1, Seed: uint64(seedOf(2, "part")),
		}
		if paced {
			task.Part = results.PartOpen
		}
		_, err := task.Run(t.Context(), &tape{to: sum, paced: paced}, t.TempDir(), Hooks{})
		require.ErrorIs(t, err, errTaped)

		r := newRecorder(paced, newWindow(second, second), 0)
		for due := int64(0); due < 3*second; due += second / 100 {
			o := Op{due: due, sent: due + due/20, acked: due + due/10}
			r.tick(o.acked)
			r.add(&o, 0)
		}
		r.finish(4 * second)
		fmt.Fprintln(sum, r.counts.Acked, r.inWindow, r.resp.Min(), r.resp.Max(), r.wsvc.Max())
	}
	fmt.Fprintln(sum, maxSleep, warmupShare, outrunCheck)
	require.Equal(t, fingerprints[results.WorkloadVersion], fmt.Sprintf("%.8x", sum.Sum(nil)),
		"the load has changed: raise results.WorkloadVersion, and change the guests of other logs alike")
}

// Proves that a user's driver may share a run with the engine, and that a server may not, wherever it is in the list.
func TestDriversBesideTheEngine(t *testing.T) {
	place := func(names ...string) (*Plan, error) {
		p := &Plan{Drivers: map[string]Driver{"mine": &tape{}, "server": &sharedTape{}}}
		for _, name := range names {
			p.Cells = append(p.Cells, results.Cell{Driver: name})
		}
		return p, p.placeDrivers()
	}
	p, err := place("mine", "embedded", "pebble", "null")
	require.NoError(t, err)
	require.False(t, p.Cells[0].Networked())
	p, err = place("mine", "wire", "null")
	require.NoError(t, err)
	require.True(t, p.Cells[0].Networked())
	for _, names := range [][]string{{"embedded", "server"}, {"wire", "chronicle"}, {"null", "embedded", "null-server"}} {
		_, err = place(names...)
		require.ErrorContains(t, err, "measure them apart")
	}
}

type sharedTape struct{ tape }

func (*sharedTape) Abilities() DriverAbilities {
	return DriverAbilities{Shared: func(results.Cell) bool { return true }}
}
