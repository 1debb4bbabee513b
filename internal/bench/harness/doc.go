// Package harness generates load, measures the outcome and stores it as a run of package results.
// The target is reached through a [Driver]; this package links no engine.
//
// One repetition of a cell has up to two parts: a closed loop (the highest rate with a fixed number of
// outstanding messages) and an open loop (a schedule that does not wait for answers). Each part runs
// through the phases prepare, settle, warm-up, measure, drain, verify and teardown in a data
// directory of its own, which short parts of one cell may share. Producers are logical: all of them share a few worker goroutines, and no
// message costs a goroutine, a channel operation or an allocation.
//
// Every message has three latencies:
//
//	due             send                      ack
//	 |-- queueing ---|-------- service --------|
//	 |---------------- response ---------------|
//
// Response is the headline. A target that stalls cannot hide it, because the due times come from a
// [Pacer] that depends only on the number of the message.
//
// Files: workload and matrix define the cells and their order, check rejects a plan, resume goes on with one, and search
// chooses the setting of a cell. part measures a task: worker sends with the due times of pacer and the topics of chooser,
// recorder keeps the times, collect builds the result, and steady has what retention adds. split, merge and usage spread a
// task over machines. driver is the interface of a target, and abilities has its optional parts.
// round measures the parts of some cells. With a budget, decide plans the rounds and pace their turns;
// turn and clock let a part pause. settings keeps searches between runs.
// offered chooses the loads of open parts and curves, and floor repeats them on a target that does nothing.
// life keeps a target for several parts, and settle waits for a quiet disk before each.
// bill adds up what the messages have cost.
// durability collects the evidence for the durability class.
// watch fetches events and profiles from the nodes, events keeps the former, and causes explains the slowest messages.
// source yields the messages of a worker, and shaped has what mixed sizes, ramps, bursts and traces add.
// fault ends a load with a kill, a freeze, a lost machine or a power cut, on a drive of power, and loss audits what is left.
// prober times the outage of a fault for each client.
// speed bounds the search for the highest speed of a trace.
// neighbour adds a modest producer beside the load, and neighbourprocess runs it apart.
// guest replaces worker where a log makes the load in its own process, and kill audits such a log after a kill.
//
// See DESIGN.md.
package harness
