package wire

import (
	"context"
	"crypto/rand"
	"slices"
	"sync/atomic"
	"time"

	product "rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/repeat"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/remoting/protocol"
)

// probeTopic is not read back.
const probeTopic = "BenchProbe"

// slowReplica is the delay of [results.FaultSlow], each way.
const slowReplica = 50 * time.Millisecond

// victim is a cluster of ours under a fault.
type victim struct {
	*session
	struck   []*cluster.Node
	machine  *cluster.Machine // nil unless the fault is its loss
	kind     factor.Fault
	operator *fault.Injector
}

// fault implements [harness.SessionAbilities].Fault. Whatever makes the load, package client sends the probes, so that the
// outage matches an application's.
func (s *session) fault(ctx context.Context) (harness.Victim, error) {
	if s.promotes() || s.cell.Cell.Fault() == results.FaultHandover {
		// Without it the pair would seem not to come back.
		if _, err := s.driver.Program("mqadmin"); err != nil {
			return harness.Victim{}, err
		}
	}
	c, err := s.newClient()
	if err != nil {
		return harness.Victim{}, err
	}
	s.clients = append(s.clients, c)
	if err := c.Admin().CreateTopic(ctx, s.broker(0), protocol.NewTopicConfig(probeTopic, harness.DefaultQueues), ""); err != nil {
		return harness.Victim{}, err
	}
	producer, err := c.NewProducer(product.ProducerOptions{Group: string(producerGroup)})
	if err != nil {
		return harness.Victim{}, err
	}
	probe := func(ctx context.Context, done func(error)) {
		m := &product.Message{Topic: probeTopic, Body: []byte("probe")}
		if err := producer.SendAsync(ctx, m, func(_ *product.SendResult, err error) { done(err) }); err != nil {
			done(err)
		}
	}
	v := &victim{session: s, kind: factor.FaultNamed(s.cell.Cell.Fault())}
	v.operator = &fault.Injector{Cluster: s.cluster.own, Delay: slowReplica}
	armed := harness.Victim{Aim: v.aim, Lose: v.lose, Inject: v.inject, Recover: v.recover, Probe: probe, Term: v.term, Read: v.read}
	if armed.Clients, err = s.otherClients(ctx); err != nil {
		return armed, err
	}
	return armed, s.prefill(ctx)
}

// prefill writes the log that the cell has before its load.
func (s *session) prefill(ctx context.Context) error {
	const size, inFlight = 64 << 10, 16
	var left atomic.Int64
	left.Store(s.cell.Cell.Bytes(factor.Prefill) / size)
	body := make([]byte, size)
	g := run.New(ctx, "wire/prefill")
	for range inFlight {
		g.Go("sender", func(ctx context.Context) (err error) {
			for err == nil && left.Add(-1) >= 0 {
				err = repeat.Until(ctx, openTimeout, 100*time.Millisecond, func() error {
					return cluster.Ask(ctx, s.client, s.broker(0), sendTo(probeTopic, 0, body), nil)
				})
			}
			return err
		})
	}
	return g.Wait()
}

// promotes reports whether a slave is promoted after the fault.
func (s *session) promotes() bool {
	return s.cell.Cell.NeedsOperator() && s.cell.Cell.Mode().HasSlaves()
}

func (v *victim) aim(ctx context.Context) (processes []harness.Process, err error) {
	own := v.cluster.own
	// A load that goes on follows the leader, unless an operator is at work on the nodes meanwhile.
	if c := v.cell.Cell; !c.Mode().FailsOver() || c.Duration(factor.After) == 0 && !v.kind.Sick || c.Fault() == results.FaultPowerCut {
		v.lead.end()
	}
	if v.kind.Injected {
		return nil, nil
	}
	v.struck = slices.Concat(own.Nodes, own.NameServers)
	if v.cell.Cell.Fault() != results.FaultPowerCut {
		leader, err := own.Leader(ctx)
		if err != nil {
			return nil, err
		}
		v.struck = []*cluster.Node{leader}
	}
	for _, n := range v.struck {
		processes = append(processes, n.Process)
	}
	if v.cell.Cell.Fault() == results.FaultMachine {
		v.machine, err = own.MachineOf(v.struck[0])
	}
	return processes, err
}

func (v *victim) lose() error { return v.machine.Lose() }

func (v *victim) inject(ctx context.Context) (time.Time, error) {
	return v.operator.Strike(ctx, v.kind.Name)
}

func (v *victim) term(ctx context.Context) *int64 {
	own := v.cluster.own
	if !own.Spec.Mode().Elects {
		return nil
	}
	var newest int64
	for _, n := range own.Nodes {
		s, _, ok := own.Status(ctx, n)
		if !ok {
			return nil
		}
		newest = max(newest, s.Epoch)
	}
	return &newest
}

func (v *victim) recover(ctx context.Context) error {
	own := v.cluster.own
	if v.cell.Cell.Fault() == results.FaultPowerCut {
		for _, n := range own.Nodes {
			n.BootID = rand.Text() // a store trusts the page cache as long as the machine was not restarted
		}
		return own.Launch(ctx)
	}
	if v.kind.Injected {
		return v.operator.Rest()
	}
	if v.machine != nil {
		if !v.promotes() {
			return nil
		}
		return v.operator.Promote(ctx, v.struck[0])
	}
	if err := v.operator.Replace(ctx, v.struck[0]); err != nil {
		return err
	}
	_, err := own.Leader(ctx) // its error has the last words of a node that cannot start
	return err
}

func (v *victim) read(ctx context.Context, a *harness.Auditor) error {
	v.tail.Load().stop()
	if v.kind.Links || v.kind.Disks {
		if err := v.operator.Heal(ctx); err != nil {
			return err
		}
	}
	if v.machine != nil && len(v.cluster.own.Nodes) == 1 {
		return nil // no queue is left
	}
	if _, err := v.cluster.findLeaders(ctx); err != nil {
		return err
	}
	return v.pullAll(ctx, a)
}
