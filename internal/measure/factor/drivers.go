package factor

import "fmt"

// Target is the system that a cell loads.
type Target struct {
	Driver    string
	Networked bool
	Stores    bool
	Running   bool // rmqbench does not start it
}

// Engine is the engine in the process of rmqbench.
var Engine = Target{Driver: Embedded, Stores: true}

// Need is a kind of target.
type Need struct {
	what, fix string
	has       func(Target) bool
}

const (
	useWire    = "use --driver=wire, or leave --driver out"
	useOwnWire = "use --driver=wire without --target"
)

var (
	brokers       = &Need{"brokers", useWire, func(t Target) bool { return t.Networked }}
	notEngine     = &Need{"brokers", useWire, func(t Target) bool { return t.Networked || !t.Stores }}
	readable      = &Need{"brokers that store messages", useWire, func(t Target) bool { return t.Networked && t.Stores }}
	consumable    = &Need{"brokers or the engine", useWire, func(t Target) bool { return t.Networked || t.Driver == Embedded }}
	keepsMessages = &Need{"brokers that store messages, or the engine", useWire, func(t Target) bool { return consumable.has(t) && t.Stores }}
	rawRequests   = &Need{"brokers of RocketMQ", useWire, func(t Target) bool { return RawRequests.Of(t.Driver) }}
	compressing   = &Need{"a client that compresses batches", "use --driver=rmq, kafka or pulsar", func(t Target) bool {
		return Compresses.Of(t.Driver) || External.Of(t.Driver)
	}}
	engineAlone = &Need{"the engine in this process", "use --driver=embedded", func(t Target) bool { return t.Driver == Embedded }}
	ownStore    = &Need{"a store that rmqbench opens", useOwnWire, func(t Target) bool { return t.Stores && !t.Running }}
	ownServers  = &Need{"brokers that rmqbench starts", useOwnWire, func(t Target) bool { return t.Networked && !t.Running }}
	ownRMQ      = &Need{"an engine or brokers of rmq that rmqbench starts", "use --driver=embedded or wire, without --target",
		func(t Target) bool { return IsRMQ(t.Driver) && !t.Running }}
	freshStore = &Need{"a new store for each cell to vary", "use rmq or an embedded log without --target, or make a run for each",
		func(t Target) bool { return t.Stores && !t.Running && (IsRMQ(t.Driver) || !t.Networked) }}
	ownBrokers = &Need{"brokers of rmq that rmqbench starts", useOwnWire, func(t Target) bool {
		return IsRMQ(t.Driver) && t.Networked && !t.Running
	}}
	secondProducer = &Need{"a target that takes a second producer", "use rmq or a broker, and --target with exec:PROGRAM", func(t Target) bool {
		return !IsLog(t.Driver) && (t.Running || !External.Of(t.Driver))
	}}
)

// Check returns an error if a level is invalid, or would have no effect on the target.
func (f *Factor) Check(level string, t Target) error {
	if f.IsDefault(level) {
		return nil
	}
	if f.Needs != nil && !f.Needs.has(t) {
		return fmt.Errorf("--%s needs %s: %s", f.Flag(), f.Needs.what, f.Needs.fix)
	}
	_, err := f.Parse(level)
	return err
}
