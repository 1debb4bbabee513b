package logs

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"strings"

	"rmq/bench/driver/embedded"
	"rmq/engine"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/guest"
	"rmq/internal/measure/results"
	"rmq/message"
)

// Engine is the embedded driver, with the kill that the other logs get.
type Engine struct {
	embedded.Driver
	Program []string // a program that calls [ServeEngine], with its arguments
}

// Killed returns a driver that runs the engine in a new process, and kills that under load.
func (e Engine) Killed() harness.Driver {
	settings := func(c results.Cell, _ int64) map[string]string {
		text, _ := json.Marshal(c.With(map[string]string{"path": ""})) //nolint:errchkjson // the manifest has the same
		return map[string]string{"cell": string(text)}
	}
	return newDriver(kind{name: e.Name(), queues: true, program: e.Program, settings: settings}, "").Killed()
}

// ServeEngine runs the engine as a guest.
func ServeEngine(ctx context.Context) error { return guest.Serve(ctx, &engineLog{}) }

// engineLog implements [guest.Log]. It is only killed, never measured.
type engineLog struct {
	*engine.Store
	topics []string
	queues int32
}

func (l *engineLog) Open(ctx context.Context, o guest.Args) (version string, overhead int, err error) {
	c := harness.Config{Dir: o.Get("dir"), SegmentBytes: o.Int("segment")}
	if err := json.Unmarshal([]byte(o.Get("cell")), &c.Cell); err != nil {
		return "", 0, err
	}
	l.topics = strings.Split(o.Get("topics"), ",")
	l.queues = int32(c.Cell.Queues)

	// The driver opens the store first, so that the options are those of the measurement.
	var options engine.Options
	s, err := embedded.Driver{Options: func(o *engine.Options) { options = *o }}.Open(ctx, c)
	if err == nil {
		err = s.Close()
	}
	if err == nil {
		l.Store, err = engine.Open(ctx, options)
	}
	return "", 128, err
}

func (l *engineLog) Appender(_ int, done func(int64, error)) guest.Append {
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	return func(n int64, queue int32, body []byte) {
		m := message.Message{Topic: l.topics[queue/l.queues], QueueID: queue % l.queues, Body: body, BornHost: host, StoreHost: host, CRCSlot: true}
		record, err := message.AppendRecord(nil, &m)
		if err != nil {
			done(n, err)
			return
		}
		l.Submit(&engine.Append{Record: record, Done: func(a *engine.Append) { done(n, a.Err) }})
	}
}

func (l *engineLog) Counts() guest.Counts { return guest.Counts{} }

func (l *engineLog) Read(ctx context.Context, o guest.Args, take func(int32, int64, []byte)) error {
	if _, _, err := l.Open(ctx, o); err != nil {
		return err
	}
	_, err := l.Scan(ctx, l.Min(), func(pos int64, r *message.Record) bool {
		take(guest.Scan, pos, r.Body)
		return true
	})
	err = errors.Join(err, l.WaitDispatchedPos(ctx, l.Max()))
	for queue := range int32(len(l.topics)) * l.queues {
		err = errors.Join(err, l.readQueue(queue, take))
	}
	return errors.Join(err, l.Close())
}

func (l *engineLog) readQueue(queue int32, take func(int32, int64, []byte)) error {
	var r message.Record
	for offset := int64(0); ; {
		got, err := l.Get(l.topics[queue/l.queues], queue%l.queues, offset, 64, 1<<20)
		n := got.Count()
		got.Each(func(record []byte) {
			if message.ParseRecord(record, &r) == nil { // else the audit misses it
				take(queue, offset, r.Body)
			}
			offset++
		})
		got.Release()
		if err != nil || n == 0 {
			return err
		}
	}
}
