package commit

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/base/virtualtime"
	"rmq/internal/base/watermark"
	"rmq/internal/lab/labtest"
)

// fakeLog records the steps of a pipeline, and checks their order.
type fakeLog struct {
	*Pipeline
	t     *testing.T
	tasks *run.Group

	end, records                atomic.Int64
	written, flushed, published watermark.Mark

	mu                sync.Mutex
	steps             []string
	syncTime          time.Duration
	writeErr, syncErr error // each is returned once
}

func start(t *testing.T, syncFlush bool, syncTime time.Duration) *fakeLog {
	t.Helper()
	l := &fakeLog{t: t, syncTime: syncTime, tasks: run.New(t.Context(), "test")}
	l.Pipeline = New(Env{Log: fakeSteps{l}, Written: &l.written, Flushed: &l.flushed, SyncFlush: syncFlush})
	l.Start(l.tasks)
	t.Cleanup(func() { require.NoError(t, l.tasks.Wait()) })
	return l
}

func (l *fakeLog) place(bytes int64) (end int64) {
	l.records.Add(1)
	return l.end.Add(bytes)
}

// submit appends, and waits until the pipeline is blocked.
func (l *fakeLog) submit(bytes int64) {
	l.place(bytes)
	l.Kick()
	synctest.Wait()
}

// expect compares the steps since its last call, after the time d.
func (l *fakeLog) expect(d time.Duration, steps ...string) {
	l.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	require.Equal(l.t, steps, l.steps)
	l.steps = nil
}

func (l *fakeLog) note(step string, from, to int64, once *error) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.steps = append(l.steps, fmt.Sprintf("%s %d-%d", step, from, to))
	err, *once = *once, nil
	return err
}

type fakeSteps struct{ l *fakeLog }

func (s fakeSteps) Appended() (end, records int64) { return s.l.end.Load(), s.l.records.Load() }

func (s fakeSteps) Write(from int64, maySync bool) (int64, error) {
	step, to := "write", s.l.end.Load()
	if maySync {
		step = "write+"
	}
	assert.Equal(s.l.t, s.l.written.Load(), from)
	return to, s.l.note(step, from, to, &s.l.writeErr)
}

func (s fakeSteps) Sync(from, to int64) error {
	assert.LessOrEqual(s.l.t, to, s.l.written.Load())
	if err := s.l.note("sync", from, to, &s.l.syncErr); err != nil {
		return err
	}
	time.Sleep(s.l.syncTime)
	runtime.Gosched()
	s.l.flushed.Advance(to)
	return nil
}

func (s fakeSteps) Publish(from, to int64) {
	safe := &s.l.written
	if s.l.env.SyncFlush {
		safe = &s.l.flushed
	}
	assert.LessOrEqual(s.l.t, to, safe.Load())
	assert.Equal(s.l.t, s.l.published.Load(), from)
	_ = s.l.note("publish", from, to, new(error))
	s.l.published.Advance(to)
}

// Proves the steps that each pattern of appends gets. "write+" may sync by the same call.
func TestSteps(t *testing.T) {
	const fast, slow = aheadDelay / 4, 400 * time.Millisecond
	lost := errors.New("lost")
	for name, c := range map[string]struct {
		async    bool
		syncTime time.Duration
		play     func(l *fakeLog)
	}{
		"a lone append waits for no timer, and an idle log does nothing": {play: func(l *fakeLog) {
			l.submit(1)
			l.expect(0, "write+ 0-1", "sync 0-1", "publish 0-1")
			l.expect(time.Hour)
		}},
		"async flush publishes after the write": {async: true, play: func(l *fakeLog) {
			l.submit(1)
			require.NoError(l.t, l.Flush())
			l.expect(0, "write 0-1", "publish 0-1", "sync 0-1")
		}},
		"appends during a fast sync share one write": {syncTime: fast, play: func(l *fakeLog) {
			for range 9 {
				l.submit(1)
			}
			l.expect(time.Hour, "write+ 0-1", "sync 0-1", "publish 0-1", "write+ 1-9", "sync 1-9", "publish 1-9")
		}},
		"a slow sync holds no write": {syncTime: slow, play: func(l *fakeLog) {
			l.submit(1)
			l.submit(1)
			l.expect(aheadDelay, "write+ 0-1", "sync 0-1", "write 1-2")
			l.submit(1)
			l.expect(aheadDelay, "write 2-3")
			l.expect(2*slow, "publish 0-1", "sync 1-3", "publish 1-3")
		}},
		"nor does one that begins while the timer runs": {syncTime: slow, play: func(l *fakeLog) {
			l.submit(1)
			l.expect(slow-fast, "write+ 0-1", "sync 0-1")
			l.submit(1)
			l.expect(fast, "publish 0-1", "write+ 1-2", "sync 1-2")
			l.submit(1)
			l.expect(2*aheadDelay, "write 2-3")
		}},
		"bulk is written beside the sync": {syncTime: fast, play: func(l *fakeLog) {
			l.submit(1)
			l.submit(aheadBytes)
			l.expect(0, "write+ 0-1", "sync 0-1", fmt.Sprint("write 1-", 1+aheadBytes))
			require.True(l.t, l.ahead.bulk())
			for range bulkSyncs {
				time.Sleep(time.Second)
				l.submit(1)
			}
			require.False(l.t, l.ahead.bulk(), "groups gather again")
		}},
		"a caller of Write waits for no sync": {syncTime: slow, play: func(l *fakeLog) {
			l.submit(1)
			l.place(1)
			l.Write()
			l.expect(0, "write+ 0-1", "sync 0-1", "write 1-2")
		}},
		"a replica gets the bytes before their sync": {syncTime: slow, play: func(l *fakeLog) {
			go func() { assert.NoError(l.t, l.written.Wait(l.t.Context(), 1)) }()
			synctest.Wait()
			l.submit(1)
			l.expect(0, "write 0-1", "sync 0-1")
		}},
		"a caller of Commit waits for no pause": {play: func(l *fakeLog) {
			resume := l.PauseWrites()
			l.place(1)
			l.Commit()
			require.Zero(l.t, l.written.Load())
			resume()
			l.expect(0, "write+ 0-1", "sync 0-1", "publish 0-1")
		}},
		"a failed sync is not tried again": {play: func(l *fakeLog) {
			l.syncErr = lost
			l.submit(1)
			l.submit(1)
			require.ErrorIs(l.t, l.Flush(), lost)
			l.expect(time.Hour, "write+ 0-1", "sync 0-1")
		}},
		"nor is a failed write": {async: true, play: func(l *fakeLog) {
			l.writeErr = lost
			l.submit(1)
			l.submit(1)
			l.expect(time.Hour, "write 0-1")
		}},
		"the end commits what is left": {play: func(l *fakeLog) {
			l.place(1)
			l.tasks.Cancel()
			l.expect(0, "write+ 0-1", "sync 0-1", "publish 0-1")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				l := start(t, !c.async, c.syncTime)
				synctest.Wait()
				c.play(l)
			})
		})
	}
}

// Proves that no mix of callers loses a wake-up, which would be a deadlock here, or publishes out of order.
func TestCallersAtOnce(t *testing.T) {
	seed := labtest.Seed(t)
	for round := range uint64(labtest.Sample(t, 80, 400)) {
		virtualtime.Test(t, func(t *testing.T) {
			l := start(t, round%2 == 0, 0)
			ways := []func(){
				l.Kick, l.Commit, l.Write,
				func() { l.Kick(); assert.NoError(t, l.Flush()) },
				func() { l.Kick(); l.PauseWrites()() },
			}
			var callers sync.WaitGroup
			for caller := range uint64(4) {
				callers.Go(func() {
					rng := rand.New(rand.NewPCG(seed+round, caller))
					for range 10 {
						end := l.place(1 << rng.IntN(19))
						ways[rng.IntN(len(ways))]()
						assert.NoError(t, l.published.Wait(t.Context(), end))
					}
				})
			}
			callers.Wait()
		})
	}
}

// Proves that producers share their groups on one processor, where Go would run the writer after each of them.
func TestGroupsOnOneProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const producers, each = 64, 50
	virtualtime.Test(t, func(t *testing.T) {
		l := start(t, false, 0)
		for range each {
			for range producers {
				go func() {
					l.place(1000)
					l.Kick()
				}()
			}
			synctest.Wait()
		}
		require.EqualValues(t, producers*each*1000, l.published.Load())
		require.Less(t, len(l.steps)/2, producers*each/8, "writes")
	})
}
