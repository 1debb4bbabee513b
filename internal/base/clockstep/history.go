package clockstep

import (
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/host"
)

const (
	slack    = 1000 // the largest difference that is not recorded
	maxSteps = 256  // messages from before the oldest keep their due times
)

// table is the stored form of a [History].
type table struct {
	Steps Steps `json:"steps"`
	// The leader's wall clock showed Wall when the monotonic clock of its machine showed Uptime.
	Boot   string `json:"boot"`
	Uptime int64  `json:"uptime"`
	Wall   int64  `json:"wall"`
}

// History is the wall clock with its steps. A step shows as a difference between the two readings of a [time.Time], so
// a clock without a monotonic reading has none. Only a leader records steps. Safe for concurrent use.
type History struct {
	source func() time.Time
	boot   string
	booted time.Time // when the machine's monotonic clock began; zero: source has no such reading
	log    *slog.Logger

	mu      sync.Mutex
	table   table
	leads   bool
	needed  bool  // something depends on the table; until then an idle log stays empty
	unsaved bool  // the log lacks the table as it is here
	total   int64 // of the steps from the takeover on
	guessed bool  // the takeover was unmeasured

	heard   Wait  // the last reading of the leader's clock
	heardAt int64 // the uptime at its arrival
}

// New returns the history of source. boot identifies the origin of the monotonic clock, and may be empty.
func New(source func() time.Time, boot string, log *slog.Logger) *History {
	h := &History{source: source, boot: boot, log: log}
	if t := source(); t != t.Round(0) { // it has a monotonic reading
		h.booted = time.Now().Add(-host.Monotonic())
	}
	return h
}

// Measures reports whether the clock can show steps.
func (h *History) Measures() bool { return !h.booted.IsZero() }

func (h *History) uptime(t time.Time) int64 { return t.Sub(h.booted).Milliseconds() }

// ahead returns by how much now is ahead of a clock that showed wall at an uptime.
func (h *History) ahead(now time.Time, wall, uptime int64) int64 {
	by := now.UnixMilli() - wall - (h.uptime(now) - uptime)
	if max(by, -by) <= slack {
		return 0
	}
	return by
}

// read returns the time, and records a step before it. Called with mu held.
func (h *History) read() time.Time {
	now := h.source()
	if !h.leads || h.ahead(now, h.table.Wall, h.table.Uptime) == 0 {
		return now
	}
	now = h.source() // the thread may have been paused between the two readings of one time
	if by := h.ahead(now, h.table.Wall, h.table.Uptime); by != 0 {
		h.record(now, Step{By: by, Back: by < -leastBack})
		h.log.Warn("the wall clock has stepped: delays keep their length", "step", rounded(by), "fix", "none, unless the clock is wrong now")
	}
	return now
}

func rounded(millis int64) time.Duration {
	return (time.Duration(millis) * time.Millisecond).Round(time.Second)
}

// record appends a step. Called with mu held.
func (h *History) record(now time.Time, step Step) {
	steps := h.table.Steps
	step.At = now.UnixMilli()
	step.ID = max(step.At, steps.last().ID+1)
	h.table.Steps = append(slices.Clone(steps[max(len(steps)+1-maxSteps, 0):]), step)
	h.total += step.By
	h.needed = h.needed || step.By > 0 // for the waits of [Steps.Assume]
	h.anchor(now)
}

// anchor makes now the time from which steps are measured. Called with mu held.
func (h *History) anchor(now time.Time) {
	h.table.Boot = h.boot
	h.table.Uptime = h.uptime(now)
	h.table.Wall = now.UnixMilli()
	h.unsaved = true
}

// Now returns the wall clock. From then on [History.Steps] has all steps before that time.
func (h *History) Now() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.read()
}

// Steady returns a time that continues the previous leader's and never steps, and by how much the wall clock is ahead of it.
func (h *History) Steady() (now time.Time, offset int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now = h.read()
	return now.Round(0).Add(-time.Duration(h.total) * time.Millisecond), h.total
}

// Steps returns the recorded steps, which the caller must not change.
func (h *History) Steps() Steps {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.table.Steps
}

// Begin returns a wait that begins now, and has no length yet.
func (h *History) Begin() Wait {
	h.mu.Lock()
	defer h.mu.Unlock()
	w := Wait{From: h.read().UnixMilli()}
	if h.leads {
		w.After = h.table.Steps.last().ID
	}
	return w
}

// Need notes that the log has a time which depends on the history.
func (h *History) Need() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.needed = true
}

// Compare takes what [History.Begin] has just returned on the leader.
func (h *History) Compare(leader Wait) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.leads && leader.After != 0 {
		h.heard = leader
		h.heardAt = h.uptime(h.source())
	}
}

// Lead begins to record steps, first that from the previous leader's clock. newest is the last store time in the log.
func (h *History) Lead(newest int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.leads || !h.Measures() {
		return
	}
	now := h.source()
	by, measured := h.aheadOfLeader(now)
	h.leads = true
	h.guessed = !measured
	h.heard = Wait{}
	switch {
	case !measured:
		h.record(now, Step{Unmeasured: true, Back: len(h.table.Steps) > 0 && newest-now.UnixMilli() > leastBack})
	case by != 0:
		h.record(now, Step{By: by, Back: by < -leastBack})
		h.log.Warn("the clock differs from that of the previous leader: delays keep their length", "ahead", rounded(by),
			"fix", "synchronise the clocks of all nodes")
	case h.table.Boot != h.boot || h.ahead(now, h.table.Wall, h.table.Uptime) != 0:
		h.anchor(now)
	}
}

// aheadOfLeader returns by how much now is ahead of the previous leader's clock. Called with mu held.
func (h *History) aheadOfLeader(now time.Time) (by int64, measured bool) {
	t := &h.table
	if h.boot != "" && t.Boot == h.boot && t.Uptime <= h.uptime(now)+slack {
		return h.ahead(now, t.Wall, t.Uptime), true
	}
	later, measured := t.Steps.after(h.heard.After)
	wall := h.heard.From
	for _, step := range later {
		wall += step.By
		measured = measured && !step.Unmeasured
	}
	return h.ahead(now, wall, h.heardAt), measured
}

// Measured reports whether this leader could compare its clock with that of the previous one.
func (h *History) Measured() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.leads && !h.guessed
}

// Resign ends what [History.Lead] began. The caller then adopts the table in the log, if there is one.
func (h *History) Resign() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leads = false
	h.total = 0
}

// Adopt replaces the history by one that a leader has saved. It does nothing while this node leads.
func (h *History) Adopt(text []byte) error {
	var t table
	if err := json.Unmarshal(text, &t); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.leads {
		h.table = t
		h.needed = len(t.Steps) > 0
		h.unsaved = false
	}
	return nil
}

// Save calls write with the history as of now, if the log needs and lacks it. Calls must not overlap.
func (h *History) Save(write func(text []byte) error) error {
	h.mu.Lock()
	h.read()
	t := h.table
	due := h.leads && h.needed && h.unsaved
	h.mu.Unlock()
	if !due {
		return nil
	}

	text, _ := json.Marshal(&t) // it has only numbers and strings
	if err := write(text); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unsaved = h.table.Wall != t.Wall // a step has come meanwhile
	return nil
}
