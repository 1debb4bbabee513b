package wire

import (
	"context"
	"crypto/rand"
	"slices"

	product "rmq/client"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
	"rmq/internal/measure/results"
	"rmq/remoting/protocol"
)

// probeTopic is not read back.
const probeTopic = "BenchProbe"

// victim is a cluster of ours under a fault.
type victim struct {
	*session
	struck  []*cluster.Node
	machine *cluster.Machine // nil unless the fault is its loss
}

// fault implements [harness.SessionAbilities].Fault. Whatever makes the load, package client sends the probes, so that the
// outage matches an application's.
func (s *session) fault(ctx context.Context) (harness.Victim, error) {
	if s.promotes() {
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
	probe := func(ctx context.Context, done func(error)) {
		m := &product.Message{Topic: probeTopic, Body: []byte("probe")}
		if err := producer.SendAsync(ctx, m, func(_ *product.SendResult, err error) { done(err) }); err != nil {
			done(err)
		}
	}
	v := &victim{session: s}
	return harness.Victim{Aim: v.aim, Lose: v.lose, Recover: v.recover, Probe: probe, Read: v.read}, err
}

// promotes reports whether a slave is promoted after the fault.
func (s *session) promotes() bool {
	return s.cell.Cell.NeedsOperator() && s.cell.Cell.Mode().HasSlaves()
}

func (v *victim) aim(ctx context.Context) (processes []harness.Process, err error) {
	own := v.cluster.own
	v.lead.end()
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

func (v *victim) recover(ctx context.Context) error {
	own := v.cluster.own
	if v.cell.Cell.Fault() == results.FaultPowerCut {
		for _, n := range own.Nodes {
			n.BootID = rand.Text() // a store trusts the page cache as long as the machine was not restarted
		}
		return own.Launch(ctx)
	}
	operator := fault.Injector{Cluster: own}
	if v.machine != nil {
		if !v.promotes() {
			return nil
		}
		return operator.Promote(ctx, v.struck[0])
	}
	if err := operator.Replace(ctx, v.struck[0]); err != nil {
		return err
	}
	_, err := own.Leader(ctx) // its error has the last words of a node that cannot start
	return err
}

func (v *victim) read(ctx context.Context, a *harness.Auditor) error {
	v.tail.Load().stop()
	if v.machine != nil && len(v.cluster.own.Nodes) == 1 {
		return nil // no queue is left
	}
	if _, err := v.cluster.findLeaders(ctx); err != nil {
		return err
	}
	return v.pullAll(ctx, a)
}
