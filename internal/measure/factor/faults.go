package factor

import (
	"cmp"
	"slices"
	"time"

	"rmq/replication/modes"
)

// Factors that go with a fault.
const (
	FaultTime = "fault_time" // of a fault that lasts; see [Fault].Lasts
	After     = "after"      // the time of load after the outage; without it the load ends with the fault
	Prefill   = "log"        // bytes of log before the load
)

// Fault is a level of the factor fault.
type Fault struct {
	Name, Label string
	Lasts       time.Duration // the default of [FaultTime]; 0: the fault takes a moment, or stays
	// Injected is set if the fault is no signal to a process. It then takes brokers of rmq.
	Injected bool
	// Sick is set if all nodes keep running, so that latency counts beside the outage.
	Sick bool
	// Links and Disks are set if it takes brokers whose links or disks can fail: make build-faults.
	Links, Disks bool

	needs string                // describes the modes of when
	when  func(modes.Mode) bool // nil: all modes
}

// sickFor is longer than the 30 s within which a slow leader should give way.
const sickFor = 40 * time.Second

// Faults are in the order of reports. An injected one needs an action in [rmq/internal/lab/fault.Injector].
var Faults = []Fault{
	{Name: "none", Label: "no fault"},
	{Name: "kill", Label: "leader killed"},
	{Name: "freeze", Label: "leader frozen", Lasts: 5 * time.Second},
	{Name: "powercut", Label: "power cut"},
	{Name: "machine", Label: "machine lost"},
	{Name: "stop", Label: "leader stopped", Injected: true},
	{Name: "handover", Label: "hand-over", Injected: true, needs: "replicas", when: modes.Mode.Replicated},
	{Name: "partition", Label: "leader cut off", Injected: true, Links: true, needs: "a mode that fails over", when: modes.Mode.FailsOver},
	{
		Name: "slow", Label: "slow replica", Lasts: 3 * time.Second, Injected: true, Sick: true, Links: true,
		needs: "replicas", when: modes.Mode.Replicated,
	},
	// It narrows the connections that a leader opens, and a master opens none.
	{
		Name: "mtu", Label: "wrong MTU", Lasts: sickFor, Injected: true, Sick: true, Links: true,
		needs: "raft", when: func(m modes.Mode) bool { return m.Elects },
	},
	{Name: "slow-leader-disk", Label: "slow leader disk", Lasts: sickFor, Injected: true, Sick: true, Disks: true},
	{Name: "slow-all-disks", Label: "all disks slow", Lasts: sickFor, Injected: true, Sick: true, Disks: true},
}

// FaultNamed returns a fault. One that the table lacks has only its name.
func FaultNamed(name string) Fault {
	if i := slices.IndexFunc(Faults, func(f Fault) bool { return f.Name == name }); i >= 0 {
		return Faults[i]
	}
	return Fault{Name: name}
}

// Needs describes what a mode lacks for the fault; "" if the fault exists in it.
func (f Fault) Needs(m modes.Mode) string {
	if f.when == nil || f.when(m) {
		return ""
	}
	return f.needs
}

func faultNames() (names []string) {
	for _, f := range Faults {
		names = append(names, f.Name)
	}
	return names
}

func faultLabel(level string) string { return cmp.Or(FaultNamed(level).Label, level) }

func hasFault(c Levels, _ Given) bool { return c["fault"] != "" && c["fault"] != "none" }

const needsFault = "needs a fault: add one such as --fault=kill"
