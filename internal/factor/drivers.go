package factor

import (
	"fmt"
	"slices"
	"strings"
)

// Target is the system that a cell loads.
type Target struct {
	Driver    string
	Networked bool
	Stores    bool
	Running   bool // rmqbench does not start it
}

// Engine is the engine in the process of rmqbench.
var Engine = Target{Driver: "embedded", Stores: true}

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
	brokers     = &Need{"brokers", useWire, func(t Target) bool { return t.Networked }}
	notEngine   = &Need{"brokers", useWire, func(t Target) bool { return t.Networked || !t.Stores }}
	readable    = &Need{"brokers that store messages", useWire, func(t Target) bool { return t.Networked && t.Stores }}
	rawRequests = &Need{"brokers of RocketMQ", useWire, func(t Target) bool { return t.Driver == "wire" || t.Driver == "null-server" }}
	engineAlone = &Need{"the engine in this process", "use --driver=embedded", func(t Target) bool { return t.Driver == Engine.Driver }}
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
		return !IsLog(t.Driver) && (t.Running || !strings.HasPrefix(t.Driver, "exec:"))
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

// IsRMQ reports whether a driver measures rmq.
func IsRMQ(driver string) bool {
	return slices.Contains([]string{"embedded", "wire", "ours", "grpc"}, driver)
}

// isOther reports whether a driver loads another system than rmq.
func isOther(driver string) bool {
	return !IsRMQ(driver) && driver != "null" && driver != "null-server"
}

func lacksProperties(driver string) bool {
	return driver == "grpc" || isOther(driver) && !strings.HasPrefix(driver, "rocketmq")
}

// Lingers reports whether the client of a driver can wait for more messages to send together.
func Lingers(driver string) bool {
	return driver == "kafka" || driver == "pulsar"
}

// StartsSlowly reports whether a system has less throughput in short rounds than in long ones; see make bench-turns.
func StartsSlowly(driver string) bool {
	return driver == "artemis" || driver == "pulsar"
}

// takesLinger includes the programs of users, which get the time and may ignore it.
func takesLinger(driver string) bool {
	return Lingers(driver) || strings.HasPrefix(driver, "exec:")
}

// driverLabel returns the name of a driver in reports, so that a system has one name everywhere.
func driverLabel(driver string) string {
	switch driver {
	case "ours":
		return "rmq"
	case "wire":
		return "rmq, raw requests"
	case "grpc":
		return "gRPC"
	case "embedded", "null":
		return driver + " driver"
	case "null-server":
		return "null server"
	}
	return driver
}
