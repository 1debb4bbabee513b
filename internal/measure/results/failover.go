package results

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/nextack"
	"rmq/replication/modes"
)

// FailoverFile is the only file of a failover run beside env.json and the reports.
const FailoverFile = "failover.json"

// FailoverBin is the length of a bin of acknowledgements around an event.
const FailoverBin = 10 * time.Millisecond

// Names of events. A new one also needs a place in [FailoverEvents], a title in package report, and in
// internal/lab/fault an action in the Injector and a row of the fault matrix.
const (
	FailKill      = "kill"      // SIGKILL of the leader
	FailFreeze    = "freeze"    // SIGSTOP of the leader, SIGCONT some time later
	FailStop      = "stop"      // SIGTERM of the leader
	FailHandover  = "handover"  // the leader is asked to hand over
	FailPartition = "partition" // the network between the leader and the others is cut
	FailSlow      = "slow"      // the traffic of one replica is delayed
)

// FailoverEvents lists the events in the order of reports.
func FailoverEvents() []string {
	return []string{
		FailKill, FailFreeze, FailStop, FailHandover, FailPartition, FailSlow,
		FailMTU, FailSlowLeaderDisk, FailSlowAllDisks,
	}
}

// Failover is failover.json: how long clients had no service when a node failed, trial by trial.
type Failover struct {
	Schema   int       `json:"schema"`
	RunID    string    `json:"run_id"`
	Label    string    `json:"label,omitempty"`
	Tool     string    `json:"tool"`
	Version  string    `json:"version"`
	Command  []string  `json:"command"`
	Started  time.Time `json:"started"`
	Ended    time.Time `json:"ended,omitzero"`
	Complete bool      `json:"complete"`
	Reason   string    `json:"reason,omitempty"` // why it is not complete

	Seed      int64  `json:"seed"`
	Flush     string `json:"flush"`
	Repl      string `json:"repl"`
	Class     Class  `json:"durability_class"`
	Topics    int    `json:"topics"`
	Queues    int    `json:"queues"`
	SizeBytes int    `json:"size_bytes"`
	// Write and Extra are as in [Cell]. Runs that predate them wrote with pwrite.
	Write string            `json:"write,omitempty"`
	Extra map[string]string `json:"extra,omitempty"`
	// LogBytes is the minimum size of the log before the first trial.
	LogBytes  int64   `json:"log_bytes"`
	Rate      string  `json:"rate"` // as asked: "50%", "2000"
	MaxPerS   float64 `json:"max_per_s,omitempty"`
	RatePerS  float64 `json:"rate_per_s"` // of all clients together
	Consumers int     `json:"consumers"`
	FreezeS   float64 `json:"freeze_s,omitempty"`
	DelayMS   float64 `json:"delay_ms,omitempty"` // of a slow replica, each way
	SickS     float64 `json:"sick_s,omitempty"`   // length of the faults of a sick leader

	Clients []FailoverClient `json:"clients"`
	Skipped []FailoverSkip   `json:"skipped,omitempty"`
	Trials  []*FailoverTrial `json:"trials"`
	// LostBetween counts acknowledged messages that were not found, of those due in no trial.
	LostBetween int64 `json:"lost_between,omitempty"`
	// Damaged counts bodies that differ from the ones sent, and offsets that hold no message. They cannot be assigned
	// to a trial.
	Damaged int64 `json:"damaged,omitempty"`
	// GoneBetween counts messages, due in no trial, that consumers had read but that were neither acknowledged nor
	// found.
	GoneBetween int64 `json:"gone_between,omitempty"`
	// ExpiredBetween counts acknowledged messages, due in no trial, that were not found after retention had removed
	// part of the log. Whether they were lost is not known.
	ExpiredBetween int64    `json:"expired_between,omitempty"`
	Notes          []string `json:"notes,omitempty"`
}

// Cell returns the factors that all trials share.
func (f *Failover) Cell() Cell {
	return Cell{
		Driver:    factor.Wire,
		Flush:     f.Flush,
		Repl:      f.Repl,
		Write:     cmp.Or(f.Write, "pwrite"),
		Topics:    f.Topics,
		Queues:    f.Queues,
		SizeBytes: f.SizeBytes,
		Rate:      f.Rate,
		Consumers: f.Consumers,
		Extra:     f.Extra,
	}
}

// FailoverClient is one kind of client.
type FailoverClient struct {
	Name     string  `json:"name"`
	What     string  `json:"what"`
	RatePerS float64 `json:"rate_per_s"`
}

// FailoverSkip is an event or a client that was requested but not available.
type FailoverSkip struct {
	What   string `json:"what"`
	Reason string `json:"reason"`
}

// FailoverTrial is one event and its effects.
type FailoverTrial struct {
	Event    string    `json:"event"`
	N        int       `json:"n"` // from 1, within its event
	At       time.Time `json:"at"`
	From     string    `json:"from"`         // the leader
	To       string    `json:"to,omitempty"` // the leader at the end of the trial
	AfterS   float64   `json:"after_s"`      // how long the trial went on after the event
	LateMS   float64   `json:"late_ms"`      // slower responses count as delayed
	LogBytes int64     `json:"log_bytes"`    // size of the log before the event
	HealS    float64   `json:"heal_s"`       // from the end of the trial until all replicas were in sync again
	// Void is the reason why the trial does not count: its log or its load was too small, for instance.
	Void string `json:"void,omitempty"`
	// NoticedMS is the time until another node noticed that its leader was gone, LedMS the time until a node led. Both
	// come from the logs of brokers, in ms since the event. nil: it did not happen within the trial, or was not logged.
	NoticedMS   *float64              `json:"noticed_ms,omitempty"`
	LedMS       *float64              `json:"led_ms,omitempty"`
	ConsumerMS  *float64              `json:"consumer_silence_ms,omitempty"` // longest time without a message consumed
	Clients     []FailoverClientTrial `json:"clients"`
	Audited     bool                  `json:"audited"` // the acknowledged messages were read back
	ReadAndGone int64                 `json:"read_and_gone,omitempty"`
	// Elections counts the terms that began within the trial. Only a sick leader in a mode that elects has it.
	Elections *int64 `json:"elections,omitempty"`
}

// FailoverClientTrial holds the effects of an event on one client. It covers the messages that were due from one
// second before the event to the end of the trial. Times are in ms since the event unless they are lengths.
type FailoverClientTrial struct {
	Client string `json:"client"`
	// NextAckMS is the outage, as in [Fault]: the end of the longest silence that began within 300 ms of the event. Later
	// silences show in WindowMS. nil: no acknowledgement came.
	NextAckMS *float64 `json:"next_ack_ms"`
	// WindowMS is the unavailable window by due time. Each affected message (delayed, failed, left unknown or never
	// answered) waits from its due time until any message sent no earlier is acknowledged; WindowMS is the longest such
	// wait. 0: no message was affected.
	WindowMS *float64 `json:"window_ms"`
	// SilenceMS is the longest time between two acknowledgements.
	SilenceMS *float64 `json:"silence_ms"`
	// To95MS is the time at which the rate, taken over 100 ms, was back at 95 % of the rate before the event.
	To95MS *float64 `json:"to_95_ms"`

	BeforePerS float64 `json:"before_per_s"` // acknowledged, in the second before the event
	MaxMS      float64 `json:"max_ms"`       // longest response
	Due        int64   `json:"due"`
	Acked      int64   `json:"acked"`
	Delayed    int64   `json:"delayed"` // of the acknowledged
	Failed     int64   `json:"failed"`  // answered with an error after all retries of the client
	// Unknown counts messages whose outcome was still unknown after all retries of the client: they may be stored.
	Unknown    int64  `json:"unknown,omitempty"`
	Unfinished int64  `json:"unfinished"`
	Duplicated int64  `json:"duplicated"`        // stored more than once: retries of stored messages
	Lost       int64  `json:"lost"`              // acknowledged and not found
	Expired    int64  `json:"expired,omitempty"` // acknowledged and not found where retention had removed log
	Failure    string `json:"failure,omitempty"` // the first error
	// Bins counts acknowledgements in bins of 10 ms. FirstBin is the number of the first; the bin of the event is 0.
	FirstBin int     `json:"first_bin"`
	Bins     []int32 `json:"bins"`

	Latency *FailoverLatency `json:"latency,omitempty"` // under a sick leader only
}

// FailoverSample is one message of a client, times in ns since the event.
type FailoverSample struct {
	Due    int64
	Sent   int64
	Done   int64 // when it got its response; math.MaxInt64: never
	Failed bool  // it was not acknowledged
	// Unknown marks a message without an acknowledgement that may be stored all the same.
	Unknown bool
}

// Lengths of time in the analysis of a trial, in ns.
const (
	failoverBefore  = int64(nextack.Baseline)
	failoverAtLeast = int64(5 * time.Millisecond)   // no faster response counts as delayed
	failoverSpan    = int64(100 * time.Millisecond) // the window over which to95 takes the rate
)

// FailoverLate returns the response time, in ns, beyond which a message counts as delayed: twice the p99 of the second
// before the event, and at least 5 ms.
func FailoverLate(samples []FailoverSample) int64 {
	var took []int64
	for _, s := range samples {
		dueBefore := s.Due >= -failoverBefore && s.Due < 0
		if dueBefore && !s.Failed && s.Done < 0 {
			took = append(took, s.Done-s.Due)
		}
	}
	if len(took) == 0 {
		return failoverAtLeast
	}
	slices.Sort(took)
	return max(failoverAtLeast, 2*took[len(took)*99/100])
}

// AnalyseFailover computes the effects of an event on one client. after is the length of the trial from the event on;
// late comes from [FailoverLate].
func AnalyseFailover(client string, samples []FailoverSample, after time.Duration, late int64) FailoverClientTrial {
	end := int64(after)
	t := FailoverClientTrial{
		Client:   client,
		FirstBin: -int(failoverBefore / int64(FailoverBin) / 2),
	}
	bins := make([]int32, int(end/int64(FailoverBin))-t.FirstBin+1)
	var acks []int64
	var hurt []FailoverSample // the messages that the event affected
	longest := int64(0)       // the longest response
	for _, s := range samples {
		// Acknowledgements count by the time at which they came, whenever their message was due.
		acked := !s.Failed && s.Done < math.MaxInt64
		if acked && s.Done >= -failoverBefore && s.Done <= end {
			acks = append(acks, s.Done)
			i := int(floorDiv(s.Done, int64(FailoverBin))) - t.FirstBin
			if i >= 0 && i < len(bins) {
				bins[i]++
			}
		}

		// Outcomes count by the time at which the message was due.
		if s.Due < -failoverBefore || s.Due >= end {
			continue
		}
		t.Due++
		bad := true
		switch {
		case s.Done == math.MaxInt64:
			t.Unfinished++
		case s.Failed && s.Unknown:
			t.Unknown++
		case s.Failed:
			t.Failed++
		default:
			t.Acked++
			longest = max(longest, s.Done-s.Due)
			bad = s.Done-s.Due > late
			if bad {
				t.Delayed++
			}
		}
		// The event cannot have affected a message that was answered before it.
		if bad && s.Done >= 0 {
			hurt = append(hurt, s)
		}
	}

	slices.Sort(acks)
	t.MaxMS = ms(longest)
	t.Bins = bins
	// acks[before] is the first acknowledgement after the event.
	before, _ := slices.BinarySearch(acks, 0)
	t.BeforePerS = float64(before) / (float64(failoverBefore) / 1e9)

	if len(acks) > 0 {
		t.SilenceMS = Ptr(ms(longestGap(acks, before, end)))
	}
	if next := nextack.After(samples, end, late); next != nextack.Never {
		t.NextAckMS = Ptr(ms(next))
		t.WindowMS = unavailable(samples, hurt, end)
		t.To95MS = to95(acks, before, next, end)
	}
	return t
}

// longestGap returns the longest time without an acknowledgement that ends after the event. acks[before] is the first
// acknowledgement after it.
func longestGap(acks []int64, before int, end int64) (longest int64) {
	last := int64(0)
	if before > 0 {
		last = acks[before-1]
	}
	for _, at := range acks[before:] {
		longest = max(longest, at-last)
		last = at
	}
	return max(longest, end-last)
}

// unavailable returns the longest wait of a message in hurt, from its due time until any message sent no earlier was
// acknowledged. It returns nil if such a wait began more than a second before the end of the trial and outlasted it.
func unavailable(samples, hurt []FailoverSample, end int64) *float64 {
	bySent := slices.Clone(samples)
	slices.SortFunc(bySent, func(a, b FailoverSample) int {
		return cmp.Compare(a.Sent, b.Sent)
	})

	// soonest[i] is the first acknowledgement of any message in bySent[i:].
	soonest := make([]int64, len(bySent)+1)
	soonest[len(bySent)] = math.MaxInt64
	for i := len(bySent) - 1; i >= 0; i-- {
		soonest[i] = soonest[i+1]
		if !bySent[i].Failed {
			soonest[i] = min(soonest[i], bySent[i].Done)
		}
	}

	longest := int64(0)
	for _, h := range hurt {
		i := sort.Search(len(bySent), func(i int) bool {
			return bySent[i].Sent >= h.Due
		})
		served := soonest[i]
		if !h.Failed {
			served = min(served, h.Done)
		}
		if served > end && h.Due < end-failoverBefore {
			return nil
		}
		longest = max(longest, min(served, end)-h.Due)
	}
	return Ptr(ms(longest))
}

// to95 returns the first moment from which 100 ms have 95 % of the rate before the event. It starts at the next ack
// and steps by one bin.
func to95(acks []int64, before int, next, end int64) *float64 {
	want := 0.95 * float64(before) * float64(failoverSpan) / float64(failoverBefore)
	if before == 0 {
		return nil
	}

	const bin = int64(FailoverBin)
	for at := floorDiv(next, bin) * bin; at+failoverSpan <= end; at += bin {
		lo, _ := slices.BinarySearch(acks, at)
		hi, _ := slices.BinarySearch(acks, at+failoverSpan)
		if float64(hi-lo) >= want {
			return Ptr(ms(max(at, 0)))
		}
	}
	return nil
}

// floorDiv divides by a positive b and rounds down, also for the negative times before the event.
func floorDiv(a, b int64) int64 {
	q := a / b
	if a%b < 0 {
		q--
	}
	return q
}

// ms converts nanoseconds to milliseconds.
func ms(ns int64) float64 {
	return float64(ns) / 1e6
}

// FailoverFigure is a time over trials, in ms. Never counts the trials in which the moment never came. The maximum and
// the percentiles take them as longer than the trial, which prints as "never".
type FailoverFigure struct {
	N     int      `json:"n"`
	Never int      `json:"never,omitempty"`
	P50   float64  `json:"p50_ms"`
	P99   float64  `json:"p99_ms"`
	Max   float64  `json:"max_ms"`
	I50   Interval `json:"p50_interval"`

	values []float64
}

// Values returns the times of the trials that have one, in the order of the trials.
func (f FailoverFigure) Values() []float64 { return f.values }

// figure condenses one time over trials. A nil value means never.
func figure(vs []*float64) FailoverFigure {
	f := FailoverFigure{N: len(vs)}
	var sorted []float64
	for _, v := range vs {
		if v == nil {
			f.Never++
			sorted = append(sorted, math.MaxFloat64)
			continue
		}
		f.values = append(f.values, *v)
		sorted = append(sorted, *v)
	}
	if len(sorted) == 0 {
		return f
	}

	slices.Sort(sorted)
	// The nearest rank: of 100 trials the 99th percentile is the last but one.
	rank := func(p float64) float64 {
		return sorted[max(0, int(math.Ceil(p*float64(len(sorted))))-1)]
	}
	f.P50 = rank(0.50)
	f.P99 = rank(0.99)
	f.Max = sorted[len(sorted)-1]
	if f.Never == 0 {
		f.I50 = medianInterval(f.values)
	}
	return f
}

// FailoverSummary holds the effects of one kind of event on one client, over all trials.
type FailoverSummary struct {
	Event   string         `json:"event"`
	Client  string         `json:"client"`
	Trials  int            `json:"trials"` // that count
	Void    int            `json:"void,omitempty"`
	NextAck FailoverFigure `json:"next_ack"`
	Window  FailoverFigure `json:"window"`
	Silence FailoverFigure `json:"silence"`
	To95    FailoverFigure `json:"to_95"`

	Due        int64 `json:"due"`
	Acked      int64 `json:"acked"`
	Delayed    int64 `json:"delayed"`
	Failed     int64 `json:"failed"`
	Unknown    int64 `json:"unknown,omitempty"`
	Unfinished int64 `json:"unfinished"`
	Duplicated int64 `json:"duplicated"`
	Lost       int64 `json:"lost"`
	Expired    int64 `json:"expired,omitempty"`
	Unaudited  int   `json:"unaudited,omitempty"` // trials whose messages were not read back
	// Bins are the mean acknowledgements per 10 ms over the trials that count. The event is at index -FirstBin.
	FirstBin int       `json:"first_bin"`
	Bins     []float64 `json:"bins"`

	Sick *FailoverSickSummary `json:"sick,omitempty"` // under a sick leader only
}

// Summarize condenses the trials, event by event and client by client. Void trials are counted and left out, but their
// lost messages still count.
func (f *Failover) Summarize() []*FailoverSummary {
	var out []*FailoverSummary
	for _, e := range FailoverEvents() {
		for _, c := range f.Clients {
			if s := f.summarize(e, c.Name); s != nil {
				out = append(out, s)
			}
		}
	}
	return out
}

// summarize condenses the trials of one event for one client. It returns nil if there are none.
func (f *Failover) summarize(event, client string) *FailoverSummary {
	s := &FailoverSummary{Event: event, Client: client}
	var next, window, silence, to95 []*float64
	var fast, before, after []*float64 // under a sick leader
	var elections []int64
	for _, t := range f.Trials {
		i := slices.IndexFunc(t.Clients, func(c FailoverClientTrial) bool {
			return c.Client == client
		})
		if t.Event != event || i < 0 {
			continue
		}

		c := &t.Clients[i]
		s.Lost += c.Lost
		s.Expired += c.Expired
		if !t.Audited {
			s.Unaudited++
		}
		// A void trial measured no times. Its lost messages, added above, still count.
		if t.Void != "" {
			s.Void++
			continue
		}

		s.Trials++
		next = append(next, c.NextAckMS)
		window = append(window, c.WindowMS)
		silence = append(silence, c.SilenceMS)
		to95 = append(to95, c.To95MS)
		if c.Latency != nil {
			fast = append(fast, c.Latency.FastMS)
			before = append(before, c.Latency.BeforeMS)
			after = append(after, c.Latency.AfterMS)
			if t.Elections != nil {
				elections = append(elections, *t.Elections)
			}
		}
		s.Due += c.Due
		s.Acked += c.Acked
		s.Delayed += c.Delayed
		s.Failed += c.Failed
		s.Unknown += c.Unknown
		s.Unfinished += c.Unfinished
		s.Duplicated += c.Duplicated
		s.FirstBin = c.FirstBin
		for i, n := range c.Bins {
			if i == len(s.Bins) {
				s.Bins = append(s.Bins, 0)
			}
			s.Bins[i] += float64(n)
		}
	}
	if s.Trials+s.Void == 0 {
		return nil
	}

	for i := range s.Bins {
		s.Bins[i] /= float64(s.Trials)
	}
	s.NextAck = figure(next)
	s.Window = figure(window)
	s.Silence = figure(silence)
	s.To95 = figure(to95)
	if len(fast) > 0 {
		s.Sick = &FailoverSickSummary{Fast: figure(fast), Before: figure(before), After: figure(after), Elections: elections}
	}
	return s
}

// FailoverStages splits the time from an event until its first client has acknowledgements again.
type FailoverStages struct {
	Event  string         `json:"event"`
	Notice FailoverFigure `json:"notice"` // from the event until a survivor noticed that its leader was gone
	Elect  FailoverFigure `json:"elect"`  // from there until a node led
	Client FailoverFigure `json:"client"` // from there until the first client's next ack
}

// Stages returns the stages of each event, over the trials that count and have recorded them.
func (f *Failover) Stages() (out []FailoverStages) {
	for _, e := range FailoverEvents() {
		var notice, elect, client []*float64
		for _, t := range f.Trials {
			if t.Event != e || t.Void != "" {
				continue
			}
			if t.LedMS == nil || len(t.Clients) == 0 {
				continue
			}

			// Where no earlier notice was logged, all the time until a node led counts as the first stage.
			noticed := *t.LedMS
			if t.NoticedMS != nil {
				noticed = min(*t.NoticedMS, noticed)
			}
			notice = append(notice, &noticed)
			elect = append(elect, Ptr(*t.LedMS-noticed))
			if next := t.Clients[0].NextAckMS; next != nil {
				client = append(client, Ptr(max(0, *next-*t.LedMS)))
			} else {
				client = append(client, nil)
			}
		}
		if len(notice) > 0 {
			out = append(out, FailoverStages{
				Event:  e,
				Notice: figure(notice),
				Elect:  figure(elect),
				Client: figure(client),
			})
		}
	}
	return out
}

// Lost counts all acknowledged messages that were not found.
func (f *Failover) Lost() (n int64) {
	n = f.LostBetween
	for _, t := range f.Trials {
		n += t.lost()
	}
	return n
}

// lost counts the acknowledged messages of all clients that were not found.
func (t *FailoverTrial) lost() (n int64) {
	for _, c := range t.Clients {
		n += c.Lost
	}
	return n
}

// MayLose reports whether the replication allows an event to lose acknowledged messages. Kill, stop and hand-over
// promote a slave, and under async that slave need not have the newest messages.
func (f *Failover) MayLose(event string) bool {
	return modes.Named(f.Repl).Lags() && slices.Contains([]string{FailKill, FailStop, FailHandover}, event)
}

// AllowedLost counts the lost messages that the replication is allowed to lose.
func (f *Failover) AllowedLost() (n int64) {
	promoted := false
	for _, t := range f.Trials {
		if f.MayLose(t.Event) {
			promoted = true
			n += t.lost()
		}
	}
	if promoted {
		n += f.LostBetween // due more than a second before such an event, or beside it
	}
	return n
}

// ReadAndGone counts the messages that consumers had read but that were neither acknowledged nor found.
func (f *Failover) ReadAndGone() (n int64) {
	n = f.GoneBetween
	for _, t := range f.Trials {
		n += t.ReadAndGone
	}
	return n
}

// Pair reports whether the run had a master and a slave.
func (f *Failover) Pair() bool {
	return modes.Named(f.Repl).HasSlaves()
}

// MayLoseRead reports whether a message may be lost although it was read. A slave that an operator promotes lacks those
// that the old master took and it never received.
func (f *Failover) MayLoseRead() bool {
	return f.Pair() && !modes.Named(f.Repl).FailsOver()
}

// Broken counts the messages that break the promise of the replication.
func (f *Failover) Broken() int64 {
	n := f.Damaged + f.Lost() - f.AllowedLost()
	if !f.MayLoseRead() {
		n += f.ReadAndGone()
	}
	return n
}

// Expired counts all acknowledged messages that were not found because retention had removed log.
func (f *Failover) Expired() (n int64) {
	n = f.ExpiredBetween
	for _, t := range f.Trials {
		for _, c := range t.Clients {
			n += c.Expired
		}
	}
	return n
}

// Enough returns the number of trials that a claim about an event needs: 100 kills, 30 of the others.
func Enough(event string) int {
	if event == FailKill {
		return 100
	}
	return 30
}

// WriteFailover replaces failover.json in dir.
func WriteFailover(dir string, f *Failover) error {
	f.Schema = SchemaVersion
	return (&Store{dir: dir}).writeJSON(FailoverFile, f)
}

// WriteFailoverEnv replaces env.json in dir.
func WriteFailoverEnv(dir string, e *Env) error {
	return (&Store{dir: dir}).WriteEnv(e)
}

// ReadFailover reads the failover run in dir. It returns [ErrNoRun] when there is none.
func ReadFailover(dir string) (*Failover, *Env, error) {
	f, badRun := readMain[Failover](dir, FailoverFile, "a failover run (JSON)")
	e, badEnv := readOptional[Env](dir, EnvFile, "an environment record (JSON)")
	if err := cmp.Or(badRun, badEnv); err != nil {
		return nil, nil, err
	}
	return f, e, nil
}

// FailoverComparison is one figure of two runs. The ratio is above one when B does better: its time is shorter.
type FailoverComparison struct {
	Event  string         `json:"event"`
	Client string         `json:"client"`
	Figure string         `json:"figure"`
	ClassA Class          `json:"class_a"`
	ClassB Class          `json:"class_b"`
	A      FailoverFigure `json:"a"`
	B      FailoverFigure `json:"b"`
	Ratio  Ratio          `json:"ratio"`
	Why    string         `json:"why,omitempty"` // where it is not comparable
}

// CompareFailover sets B against A, event by event and client by client. Runs of different durability classes or loads
// have a ratio and no rank.
func CompareFailover(a, b *Failover, band float64) []*FailoverComparison {
	why := ""
	switch {
	case a.Class != b.Class:
		why = fmt.Sprintf("durability %s against %s: the ratio is a price, not a rank", a.Class, b.Class)
	case !near(a.RatePerS, b.RatePerS, 0.25):
		why = fmt.Sprintf("%s against %s of load", FormatRate(a.RatePerS), FormatRate(b.RatePerS))
	}

	var out []*FailoverComparison
	var ratios []*Ratio
	sb := b.Summarize()
	for _, x := range a.Summarize() {
		i := slices.IndexFunc(sb, func(y *FailoverSummary) bool {
			return y.Event == x.Event && y.Client == x.Client
		})
		if i < 0 {
			continue
		}
		y := sb[i]
		compared := []struct {
			name string
			a, b FailoverFigure
		}{
			{"next ack", x.NextAck, y.NextAck},
			{"window", x.Window, y.Window},
		}
		for _, fig := range compared {
			c := &FailoverComparison{
				Event:  x.Event,
				Client: x.Client,
				Figure: fig.name,
				ClassA: a.Class,
				ClassB: b.Class,
				A:      fig.a,
				B:      fig.b,
				Why:    why,
			}
			c.Ratio = UnpairedRatio(inverse(fig.a.values), inverse(fig.b.values), band)
			// The ratio has only the trials that recovered, which would flatter a run that seldom does.
			if why == "" && fig.a.Never+fig.b.Never > 0 {
				c.Why = fmt.Sprintf("trials that never recovered: %d against %d", fig.a.Never, fig.b.Never)
			}
			if c.Why != "" {
				c.Ratio.Verdict = NotComparable
			}
			if fig.a.Never+fig.b.Never > 0 {
				c.Ratio.Outcome = ""
			}
			ratios = append(ratios, &c.Ratio)
			out = append(out, c)
		}
	}

	holmOver(ratios)
	return out
}

// inverse makes a shorter time the larger number. A time of zero counts as a microsecond.
func inverse(ms []float64) []float64 {
	out := make([]float64, len(ms))
	for i, v := range ms {
		out[i] = 1 / max(v, 1e-3)
	}
	return out
}
