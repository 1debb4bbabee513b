package timer

import (
	"maps"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/internal/base/clockstep"
	"rmq/message"
)

// Proves that each delayed message arrives once and after its delay, and no recalled one, over steps and crashes.
func TestSteppingClock(t *testing.T) {
	const minute = 60_000
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		defer w.store.Close()
		type waiting struct {
			clockstep.Wait
			end int64 // by passed
		}
		var (
			steps   = clockstep.Steps{{ID: 1}}
			waits   = map[string]waiting{}
			passed  int64
			arrived int64
			sent    int
		)
		start := func(t *rapid.T) {
			w.start(rapid.IntRange(2, 20).Draw(t, "memory"), rapid.IntRange(1, 5).Draw(t, "batch"))
			w.o.Steps = func() clockstep.Steps { return steps }
		}
		step := func(t *rapid.T) {
			by := rapid.SampledFrom([]int64{-60, -5, 5, 60}).Draw(t, "minutes") * minute
			steps = append(steps, clockstep.Step{ID: int64(len(steps) + 1), At: w.clock.Add(by), By: by, Back: by < 0})
		}
		pass := func(minutes int64) {
			passed += minutes * minute
			w.clock.Add(minutes * minute)
			for w.run() == retryPause || w.Service.read < w.copiedEnd { // a copy would wake the service
			}
			var want []string
			for body, m := range waits {
				if m.end <= passed {
					want = append(want, body)
					delete(waits, body)
				}
			}
			require.ElementsMatch(t, want, w.arrived(arrived))
			arrived += int64(len(want))
		}
		start(t)
		t.Repeat(map[string]func(*rapid.T){
			"crash": start,
			"step":  step,
			"save":  func(t *rapid.T) { require.NoError(t, w.Save()) },
			"pass":  func(t *rapid.T) { pass(rapid.Int64Range(0, 12).Draw(t, "minutes")) },
			"work a little": func(t *rapid.T) {
				_, err := w.Step(t.Context())
				require.NoError(t, err)
				w.settle()
			},
			"send": func(t *rapid.T) {
				wait := clockstep.Wait{After: int64(len(steps)), From: w.clock.Load(), For: rapid.Int64Range(1, 30).Draw(t, "delay") * minute}
				if rapid.Bool().Draw(t, "overlaps a step") {
					step(t)
					pass(0)
				}
				sent++
				w.send(strconv.Itoa(sent), wait.FirstDue(), clockstep.Property, wait.String())
				waits[strconv.Itoa(sent)] = waiting{wait, passed + wait.For}
			},
			"recall": func(t *rapid.T) {
				if len(waits) == 0 {
					return
				}
				body := rapid.SampledFrom(slices.Sorted(maps.Keys(waits))).Draw(t, "message")
				due, _ := steps.Due(waits[body].Wait)
				w.send("recall", due, message.PropTimerRecall, "T+"+body, clockstep.Property, waits[body].String())
				delete(waits, body)
			},
		})
		pass(10_000)
	})
}

// Proves that the property of an earlier wait does not end the present one.
func TestStaleWait(t *testing.T) {
	w := newWorld(t)
	defer w.store.Close()
	w.start(10, 5)
	now := w.clock.Load()
	w.o.Steps = func() clockstep.Steps { return clockstep.Steps{{ID: 1}, {ID: 2, At: now + 120_000, By: 120_000}} }
	w.send("first", now+3600_000) // position 0 cannot mark a copy
	w.send("again", now+60_000, clockstep.Property, clockstep.Wait{After: 1, From: now - 2000, For: 1000}.String())
	w.clock.Add(120_000)
	for range 3 { // a copy needs another run
		w.run()
	}
	require.Empty(t, w.arrived(0))
	w.clock.Add(60_000)
	w.run()
	require.Equal(t, []string{"again"}, w.arrived(0))
}
