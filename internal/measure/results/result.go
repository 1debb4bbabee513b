package results

import (
	"fmt"
	"strings"
	"time"
)

// Rep is result.json: one cell in one block. A part that did not run is absent.
type Rep struct {
	Schema int     `json:"schema"`
	RunID  string  `json:"run_id"`
	Cell   Cell    `json:"cell"`
	Block  int     `json:"block"` // from 0; cells of the same block are pairs
	Order  int     `json:"order"` // position within the block, from 0
	Seed   int64   `json:"seed"`
	Closed *Result `json:"closed,omitempty"`
	Open   *Result `json:"open,omitempty"`
	// Loads has the search for the highest rate that keeps the objective of the cell. Open is the last of them.
	Loads []TriedLoad `json:"loads,omitempty"`
	// Curve has further loads beside that of Open, lowest first, in some rounds of a matrix.
	Curve []LoadPoint `json:"curve,omitempty"`
	// ClosedOnly marks a round that was added to decide on throughput, or is only a trial of a fault, and has no open part.
	ClosedOnly bool `json:"closed_only,omitempty"`
}

// Part returns one part, or nil.
func (r *Rep) Part(p Part) *Result {
	if p == PartClosed {
		return r.Closed
	}
	return r.Open
}

// Parts lists the parts that ran, the closed one first.
func (r *Rep) Parts() []*Result {
	var ps []*Result
	for _, p := range []*Result{r.Closed, r.Open} {
		if p != nil {
			ps = append(ps, p)
		}
	}
	return ps
}

// Result is one part of one repetition of one cell.
type Result struct {
	Part      Part      `json:"part"`
	Started   time.Time `json:"started"` // of the measured phase, wall clock
	MeasuredS float64   `json:"measured_s"`
	AskedS    float64   `json:"asked_s,omitempty"` // the requested duration; 0: not known
	TurnS     float64   `json:"turn_s,omitempty"`  // the length of its turns with other cells; 0: it ran without a pause
	Load      Load      `json:"load"`
	Class     Class     `json:"durability_class"`
	ClassNote string    `json:"durability_note,omitempty"`
	// Claimed is set when the class comes from the flags, and no counter of the nodes has checked it.
	Claimed bool `json:"durability_claimed,omitempty"`
	// Weakened is a setting that the target reports and that rules the class out, as key=value.
	Weakened string `json:"durability_weakened,omitempty"`
	Syncs    *Syncs `json:"syncs,omitempty"`
	// Target is the system under load where a run measures several; nil where the driver reports none.
	Target *Target `json:"target,omitempty"`
	// Setting has the extra factors that a [Search] has chosen for the cell.
	Setting map[string]string `json:"setting,omitempty"`

	Counts     Counts     `json:"counts"`
	Throughput Throughput `json:"throughput"`
	Latency    Latencies  `json:"latency_us"`
	KeptPerS   float64    `json:"objective_per_s,omitempty"` // the rate, if it keeps the objective of the cell
	Pacing     *Latency   `json:"pacing_error_us,omitempty"`
	Backlog    *Backlog   `json:"backlog,omitempty"` // nil where consumers ran from the start
	Trend      *Trend     `json:"trend,omitempty"`   // nil unless retention ran
	Neighbour  *Neighbour `json:"neighbour,omitempty"`
	Phases     []Phase    `json:"phases,omitempty"`
	Events     []Event    `json:"events,omitempty"`
	Worst      []Sample   `json:"worst,omitempty"`     // the 100 slowest, slowest first
	Breakdown  *Breakdown `json:"breakdown,omitempty"` // nil unless the target times its sends
	Verify     *Verify    `json:"verify,omitempty"`
	Fault      *Fault     `json:"fault,omitempty"` // nil unless the cell has one
	// AfterKill is the audit of an embedded log that was killed under the same load; nil without one. All rounds share it.
	AfterKill *Verify `json:"after_kill,omitempty"`
	// Groups counts the messages that each consumer group got while messages were sent, and after.
	Groups []GroupRead `json:"groups,omitempty"`
	// Replication is nil where the log is on one node only.
	Replication *Replication `json:"replication,omitempty"`
	Resources   Resources    `json:"resources"`
	Bill        *Bill        `json:"bill,omitempty"`  // nil if nothing is stored, or after a fault
	Hosts       []HostUse    `json:"hosts,omitempty"` // empty where one machine did everything
	Limits      Limits       `json:"limits"`
	Gates       []Gate       `json:"gates"`
	Grade       Grade        `json:"grade,omitempty"`
	// Valid is false where the grade is broken. The result is kept, shown and left out of medians.
	Valid bool     `json:"valid"`
	Notes []string `json:"notes,omitempty"`
}

// Load is the offered load.
type Load struct {
	Mode      Part    `json:"mode"`
	Arrival   string  `json:"arrival,omitempty"`
	RatePerS  float64 `json:"rate_per_s,omitempty"` // the schedule of an open loop, msg/s
	RateFrom  string  `json:"rate_from,omitempty"`  // "given", "50% of closed", RateEqual
	Producers int     `json:"producers"`
	Window    int     `json:"window"`
	// Outstanding is the most messages that can be in flight: producers × window.
	Outstanding int `json:"outstanding"`

	// Uneven marks a ramp, bursts or a trace. RatePerS is then the mean.
	Uneven bool `json:"uneven,omitempty"`
	// BurstBacklog is the number of messages that a target which takes exactly that mean would be behind at the end.
	BurstBacklog float64 `json:"burst_backlog,omitempty"`
	Speed        float64 `json:"speed,omitempty"` // of a trace; 1 is as recorded
}

// Counts counts messages of the measured phase. Due = Acked + Unfinished + all of Failed.
type Counts struct {
	Due        int64            `json:"due"`
	Sent       int64            `json:"sent"`
	Acked      int64            `json:"acked"`
	Delayed    int64            `json:"delayed"`    // waited in the generator because the window was full
	Unfinished int64            `json:"unfinished"` // still unanswered at the end of the grace, recorded at their age
	Failed     map[string]int64 `json:"failed,omitempty"`
	Consumed   int64            `json:"consumed,omitempty"`
	// OutOfRange counts samples beyond the histogram's range; they are not in any percentile.
	OutOfRange int64 `json:"out_of_range"`
	// Late counts the samples above the limit of the cell's objective.
	Late int64 `json:"late,omitempty"`
	// BelowZero counts samples that came out negative; they are recorded as zero.
	BelowZero int64 `json:"below_zero,omitempty"`
}

// FailedTotal adds up the failures.
func (c Counts) FailedTotal() int64 {
	var n int64
	for _, v := range c.Failed {
		n += v
	}
	return n
}

// Throughput of the measured phase.
type Throughput struct {
	OfferedPerS  float64 `json:"offered_per_s"`
	AckedPerS    float64 `json:"acked_per_s"`
	ConsumedPerS float64 `json:"consumed_per_s,omitempty"` // by all consumer groups together
	// DeliveredPerS counts the distinct messages of the slowest consumer group; see [Result.Delivered].
	DeliveredPerS *float64 `json:"delivered_per_s,omitempty"`
	BodyBytesPerS float64  `json:"body_bytes_per_s"`
	LogBytesPerS  float64  `json:"log_bytes_per_s,omitempty"`
}

// Latencies of acknowledged messages. Response is the headline: from the due time to the ack.
// In a closed loop nothing is due, so Response equals Service.
type Latencies struct {
	Response Latency  `json:"response"`
	Service  Latency  `json:"service"`
	Queueing *Latency `json:"queueing,omitempty"`
	EndToEnd *Latency `json:"e2e,omitempty"`
	Failed   *Latency `json:"failed,omitempty"` // answers that were no success
	// Objective is the percentile that the objective of the cell names; 0 without one.
	Objective float64 `json:"objective,omitempty"`
}

// Latency summarises one histogram, in us. P999 is zero below 10,000 samples and P9999 below
// 100,000: the sample does not support them.
type Latency struct {
	N     int64   `json:"n"`
	Min   float64 `json:"min"`
	Mean  float64 `json:"mean"`
	P50   float64 `json:"p50"`
	P90   float64 `json:"p90"`
	P99   float64 `json:"p99"`
	P999  float64 `json:"p99_9,omitempty"`
	P9999 float64 `json:"p99_99,omitempty"`
	Max   float64 `json:"max"`
}

// at returns percentile p, where 100 is the maximum; 0 for one that is not recorded.
func (l Latency) at(p float64) float64 {
	return map[float64]float64{50: l.P50, 90: l.P90, 99: l.P99, 99.9: l.P999, 99.99: l.P9999, 100: l.Max}[p]
}

// Backlog describes the messages that waited in the queues when the consumers began, with the measured phase.
type Backlog struct {
	Messages     int64   `json:"messages"`
	Bytes        int64   `json:"bytes"` // of bodies
	BuildS       float64 `json:"build_s"`
	DrainS       float64 `json:"drain_s"`              // until every group had reached the end of the queues
	ConsumedPerS float64 `json:"consumed_per_s"`       // by the slowest group, meanwhile
	AfterLoad    bool    `json:"after_load,omitempty"` // the groups caught up only after the load had ended
	// The p99 of the producers' responses before the consumers began, and until they had caught up.
	P99BeforeUS float64 `json:"p99_before_us,omitempty"`
	P99DuringUS float64 `json:"p99_during_us,omitempty"`
}

// Names of phases.
const (
	PhasePrepare = "prepare"
	PhaseSettle  = "settle"
	PhaseBacklog = "backlog"
	PhaseWarmup  = "warm-up"
	PhaseMeasure = "measure"
	PhaseDrain   = "drain"
	PhaseVerify  = "verify"

	PhaseFirstMessages = "first messages"
	PhaseRestart       = "restart"
)

// Phase is one phase; T = 0 is the start of measuring.
type Phase struct {
	Name   string  `json:"name"`
	StartS float64 `json:"start_s"`
	EndS   float64 `json:"end_s"`
	Note   string  `json:"note,omitempty"` // "not_steady: p99 changed 31 % in the last 2 s"
}

// Kinds of events that charts mark.
const (
	EventRoll       = "roll"
	EventCheckpoint = "checkpoint"
	EventFlush      = "flush" // only unusually slow ones
	EventStall      = "stall"
	EventGC         = "gc"
	EventClean      = "clean"
	EventLeader     = "leader"   // another node took over
	EventElection   = "election" // a node learned of a new leader
	EventRestart    = "restart"  // the store was emptied and opened again
)

// Event is something that happened at one moment.
type Event struct {
	TS     float64 `json:"t_s"` // since the start of measuring
	Kind   string  `json:"kind"`
	Detail string  `json:"detail,omitempty"`
	TookUS float64 `json:"took_us,omitempty"`
	Node   string  `json:"node,omitempty"` // the broker that reported it
}

// Sample is one of the worst messages.
type Sample struct {
	TS         float64 `json:"t_s"` // when it was due, since the start of measuring
	Phase      string  `json:"phase"`
	ResponseUS float64 `json:"response_us"`
	ServiceUS  float64 `json:"service_us"`
	QueueingUS float64 `json:"queueing_us"`
	Worker     int     `json:"worker"`
	Seq        int64   `json:"seq"`
	// Cause is a part of [Spent], or the kind of an event that held the message up; "": it is unexplained.
	Cause  string `json:"cause,omitempty"`
	During string `json:"during,omitempty"` // the kinds of all events that overlap it: "checkpoint, gc"
	Spent  Spent  `json:"spent,omitzero"`
}

// Verify is the outcome of reading everything back after the run.
type Verify struct {
	TookS      float64 `json:"took_s"`
	Acked      int64   `json:"acked"`             // acknowledged over all phases
	ByQueue    int64   `json:"by_queue"`          // found by queue offset
	ByScan     int64   `json:"by_scan"`           // found by scanning the log
	NoScan     string  `json:"no_scan,omitempty"` // why the log was not scanned: then the queues decide alone
	Lost       int64   `json:"lost"`              // acknowledged, and not in a log that was read to its end
	Unread     int64   `json:"unread,omitempty"`  // acknowledged and not found where the log was not read to its end
	Expired    int64   `json:"expired,omitempty"` // acknowledged, but removed by retention first: no fault
	Duplicated int64   `json:"duplicated"`        // found more than once
	Corrupted  int64   `json:"corrupted"`         // found with another body
	Reordered  int64   `json:"reordered"`         // out of the order of a producer within a queue
	Unacked    int64   `json:"unacked"`           // found without having been acknowledged: allowed
	// Undelivered counts acknowledged messages that a consumer group did not get as they were sent, over all groups;
	// see Result.Groups.
	Undelivered int64  `json:"undelivered,omitempty"`
	Note        string `json:"note,omitempty"`
}

// GroupRead counts the messages that one consumer group got.
type GroupRead struct {
	Read    int64 `json:"read"`
	Missing int64 `json:"missing"` // acknowledged, and never delivered
	Damaged int64 `json:"damaged"`
	Twice   int64 `json:"twice,omitempty"` // delivered again: allowed
}

// OK reports whether nothing was lost, doubled, damaged or reordered and both counts, if there are two, agree. An
// external cluster, whose log cannot be scanned, may store messages that are in flight together in any order: its
// workers overtake each other, and the protocol does not promise more.
func (v *Verify) OK() bool {
	complete := v.Lost == 0 && v.Unread == 0 && v.Undelivered == 0
	intact := v.Duplicated == 0 && v.Corrupted == 0
	scanAgrees := v.Reordered == 0 && v.ByQueue == v.ByScan
	return complete && intact && (v.NoScan != "" || scanAgrees)
}

// Said describes the faults in words: "3 lost, 1 damaged of 1200 acknowledged". It returns "" if there are none.
func (v *Verify) Said() string {
	var parts []string
	faults := []struct {
		n    int64
		word string
	}{
		{v.Lost, "lost"},
		{v.Unread, "could not be read back"},
		{v.Duplicated, "stored twice"},
		{v.Corrupted, "damaged"},
		{v.Reordered, "out of order"},
		{v.Undelivered, "not delivered"},
	}
	for _, x := range faults {
		if x.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", x.n, x.word))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return fmt.Sprintf("%s of %d acknowledged", strings.Join(parts, ", "), v.Acked)
}

// Resources are differences of counters over the measured phase unless noted otherwise.
type Resources struct {
	SpanS       float64  `json:"span_s,omitempty"`       // how long the differences cover
	SpanAcked   int64    `json:"span_acked,omitempty"`   // messages acknowledged in that time; 0: not known
	GenCPUS     *float64 `json:"gen_cpu_s,omitempty"`    // of generator threads
	GenCores    float64  `json:"gen_cores,omitempty"`    // cores given to the generator
	EngineCPUS  *float64 `json:"engine_cpu_s,omitempty"` // of the target: its processes, or this one less the generator
	ProcCPUS    *float64 `json:"proc_cpu_s,omitempty"`   // user + system of all processes that make the load
	ProcWaitS   *float64 `json:"proc_wait_s,omitempty"`  // that the threads of the load were runnable and had no core
	HostCPUS    *float64 `json:"host_cpu_s,omitempty"`   // of the machine, idle excluded
	ForeignCPUS *float64 `json:"foreign_cpu_s,omitempty"`
	StealS      *float64 `json:"steal_s,omitempty"`
	RSSMaxBytes int64    `json:"rss_max_bytes,omitempty"`
	// Throttled is the share of its periods in which a CPU quota stopped rmqbench and its servers; nil without a quota.
	Throttled *float64 `json:"throttled_frac,omitempty"`

	// These describe the processes of the target, when it does not run in this one.
	TargetCPUS            *float64 `json:"target_cpu_s,omitempty"`
	CompileCPUS           float64  `json:"compile_cpu_s,omitempty"` // the part of it in which JVMs compiled
	TargetRSSMaxBytes     int64    `json:"target_rss_max_bytes,omitempty"`
	TargetRSSAnonMaxBytes int64    `json:"target_rss_anon_max_bytes,omitempty"` // without the page cache
	TargetSyscalls        *int64   `json:"target_syscalls,omitempty"`           // that read or write
	// WaitingCores is their CPU use during the turns of other cells.
	WaitingCores float64 `json:"target_waiting_cores,omitempty"`
	// TargetGCPauseMaxUS is the longest time for which one garbage collection stopped a node of rmq.
	TargetGCPauseMaxUS *float64 `json:"target_gc_pause_max_us,omitempty"`

	// These describe the process that makes the load.
	AllocBytes   int64   `json:"alloc_bytes,omitempty"`
	Allocs       int64   `json:"allocs,omitempty"`
	GCs          int64   `json:"gcs,omitempty"`
	GCPauseP50US float64 `json:"gc_pause_p50_us,omitempty"`
	GCPauseMaxUS float64 `json:"gc_pause_max_us,omitempty"`

	LogBytes        int64    `json:"log_bytes,omitempty"`  // that records took in the log
	EngineFlushes   *int64   `json:"flushes,omitempty"`    // syncs that the engine made
	EngineWrites    *int64   `json:"writes,omitempty"`     // write calls that the engine made
	EarlyAcks       *int64   `json:"early_acks,omitempty"` // acks before their flush, by the engine; of the whole load
	Bucket          *Bucket  `json:"bucket,omitempty"`
	PrepareBytes    int64    `json:"prepare_bytes,omitempty"` // zeros written ahead; not in DevWriteBytes/LogBytes
	DevWriteBytes   *int64   `json:"dev_write_bytes,omitempty"`
	DevWrites       *int64   `json:"dev_writes,omitempty"`
	DevReadBytes    *int64   `json:"dev_read_bytes,omitempty"`
	DevFlushes      *int64   `json:"dev_flushes,omitempty"`     // FLUSH commands the device saw
	DevFinalBytes   *int64   `json:"dev_final_bytes,omitempty"` // that the target wrote, up to the end of a final sync
	ForeignDevBytes *int64   `json:"foreign_dev_bytes,omitempty"`
	DirtyMaxBytes   int64    `json:"dirty_max_bytes,omitempty"`
	SwapInOut       *int64   `json:"swap_in_out_pages,omitempty"`
	CtxSwitches     int64    `json:"ctx_switches,omitempty"`
	FreeDiskFrac    *float64 `json:"free_disk_frac,omitempty"`
	FreqChange      *float64 `json:"freq_change_frac,omitempty"` // CPU frequency, or thermal throttling, start to end
	ClockStepUS     *float64 `json:"clock_step_us,omitempty"`    // wall clock against monotonic clock
}

// Replication holds the figures of the nodes that hold one log. Bytes of the log are positions in it.
type Replication struct {
	Stock bool `json:"stock,omitempty"` // an external cluster: its documentation defines its acknowledgements
	Alone bool `json:"alone,omitempty"` // a master with automatic failover had no partner at some time of the load
	// Samples counts the queries to the leader during the measured phase. The two maxima are taken over these queries.
	Samples           int   `json:"samples,omitempty"`
	LagMaxBytes       int64 `json:"lag_max_bytes"`       // L: acknowledged and not on the farthest replica
	UnflushedMaxBytes int64 `json:"unflushed_max_bytes"` // W: written by the leader and not synced
	// CatchUpS is the time from the end of the measured phase until the farthest replica had every acknowledged
	// message.
	CatchUpS float64 `json:"catch_up_s"`
	// ClockS is the time over which the rate of asynchronous replication is taken: the measured phase plus CatchUpS.
	ClockS float64       `json:"clock_s,omitempty"`
	Hops   []ReplicaHop  `json:"hops,omitempty"`  // of the measured phase, in the order of an append
	Nodes  []ReplicaNode `json:"nodes,omitempty"` // over the whole load, to a final sync
}

// ReplicaHop is one kind of wait on the way of a replicated append, measured by the leader. Several appends that
// travel together count once.
type ReplicaHop struct {
	Name   string  `json:"name"` // append, localFlush, send, remoteAppend, remoteFlush, ack
	N      int64   `json:"n"`
	MeanUS float64 `json:"mean_us"`
}

// ReplicaNode counts the writes of one node.
type ReplicaNode struct {
	ID       string `json:"id"`
	LogBytes int64  `json:"log_bytes"`
	// WrittenBytes counts the bytes that its process made dirty or wrote, preparation of segments apart.
	WrittenBytes *int64 `json:"written_bytes,omitempty"`
}

// Ratio returns the bytes written per byte of log; nil where it is not known.
func (n ReplicaNode) Ratio() *float64 {
	if n.WrittenBytes == nil || n.LogBytes <= 0 {
		return nil
	}
	return new(float64(*n.WrittenBytes) / float64(n.LogBytes))
}

// MaxRatio returns the highest Ratio of any node; nil where it is not known.
func (r *Replication) MaxRatio() *float64 {
	var most *float64
	if r == nil {
		return nil
	}
	for _, n := range r.Nodes {
		q := n.Ratio()
		if q == nil {
			continue
		}
		if most == nil || *q > *most {
			most = q
		}
	}
	return most
}

// Row is one line of series.ndjson and covers one second. Rates are per second whatever the length of the interval.
type Row struct {
	Part       Part     `json:"part"`
	Phase      string   `json:"phase"`
	TS         float64  `json:"t_s"` // start of the interval, since the start of measuring; negative in warm-up
	DurS       float64  `json:"dur_s"`
	Offered    float64  `json:"offered_per_s"`
	Acked      float64  `json:"acked_per_s"`
	Consumed   float64  `json:"consumed_per_s,omitempty"`
	Errors     int64    `json:"errors,omitempty"`
	P50        float64  `json:"p50_us"` // response, of the messages acknowledged in the interval
	P99        float64  `json:"p99_us"`
	Max        float64  `json:"max_us"`
	ServiceP99 float64  `json:"service_p99_us,omitempty"`
	Backlog    int64    `json:"backlog"` // due and not acknowledged at the end
	CPU        float64  `json:"cpu_cores,omitempty"`
	DevWrite   *float64 `json:"dev_write_bytes_per_s,omitempty"`
	DevRead    *float64 `json:"dev_read_bytes_per_s,omitempty"`
	DevFlushes *float64 `json:"dev_flushes_per_s,omitempty"`
	Flushes    *float64 `json:"flushes_per_s,omitempty"`
	DirtyBytes *int64   `json:"dirty_bytes,omitempty"`
	RSSBytes   int64    `json:"rss_bytes,omitempty"`
	Goroutines int      `json:"goroutines,omitempty"`
	GCPauseUS  float64  `json:"gc_pause_us,omitempty"`
}

// Bottleneck names in one word what limited a cell.
type Bottleneck string

// Bottlenecks.
const (
	BottleneckGenerator Bottleneck = "generator"
	BottleneckClientCPU Bottleneck = "client-cpu"
	BottleneckEngineCPU Bottleneck = "engine-cpu" // in process: engine and generator share the cores
	BottleneckBrokerCPU Bottleneck = "broker-cpu"
	BottleneckQuota     Bottleneck = "cpu-quota"
	BottleneckFlush     Bottleneck = "flush"
	BottleneckDisk      Bottleneck = "disk-bandwidth"
	BottleneckNetwork   Bottleneck = "network"
	BottleneckReplica   Bottleneck = "replica" // acks wait for another node for most of their time
	BottleneckOthers    Bottleneck = "other processes"
	BottleneckUnknown   Bottleneck = "unknown" // nothing that was measured shows one
	BottleneckWindow    Bottleneck = "window"
	BottleneckLinger    Bottleneck = "linger" // the client's wait for more messages
	BottleneckNone      Bottleneck = "none"   // an open loop that kept its schedule, or no evidence
)

// Limits relates a result to the probe.
type Limits struct {
	Lines      []LimitLine `json:"lines,omitempty"`
	Bottleneck Bottleneck  `json:"bottleneck"`
	Why        string      `json:"why,omitempty"`
}

// Main is the line of which the largest share is used, or nil.
func (l Limits) Main() *LimitLine {
	var m *LimitLine
	for i := range l.Lines {
		line := &l.Lines[i]
		usable := line.Fraction > 0 && !line.Unreliable
		larger := m == nil || line.Fraction > m.Fraction
		if usable && larger {
			m = line
		}
	}
	return m
}

// Axes name the quantity that a limit line bounds. Charts draw the line on that axis.
const (
	AxisRate     = "acked_per_s"
	AxisLatency  = "latency_us"
	AxisDevWrite = "dev_write_bytes_per_s"
	AxisFlushes  = "flushes_per_s"
	AxisDirty    = "dirty_bytes"
	AxisPacing   = "pacing_us"
)

// LimitLine is one limit of the probe as it applies to a cell.
type LimitLine struct {
	Name     string  `json:"name"`  // of the probe's limit
	Label    string  `json:"label"` // "group commit, 64 in flight"
	Axis     string  `json:"axis"`
	Value    float64 `json:"value"`
	Unit     string  `json:"unit"`
	Used     float64 `json:"used,omitempty"`     // same unit
	Fraction float64 `json:"fraction,omitempty"` // Used / Value; 0 where no share makes sense
	// Unreliable is set when more was used than the probe found possible: the probe was disturbed.
	Unreliable bool `json:"unreliable,omitempty"`
}

// GateStatus is the outcome of a gate.
type GateStatus string

// Outcomes. A gate whose counter the host does not offer is unverified, never passed.
const (
	GatePassed     GateStatus = "passed"
	GateFailed     GateStatus = "failed"
	GateUnverified GateStatus = "unverified"
)

// Gate is one condition that a result must meet to count.
type Gate struct {
	Name   string     `json:"name"`
	Value  string     `json:"value"` // with unit, or "n/a"
	Limit  string     `json:"limit"` // "≤ 2 %"
	Status GateStatus `json:"status"`
	Note   string     `json:"note,omitempty"`
	// Breaks is set when a failure makes the result broken, not only disturbed.
	Breaks bool `json:"breaks,omitempty"`
	// Amount is the value as a number, where it is a share of one.
	Amount float64 `json:"amount,omitempty"`
}
