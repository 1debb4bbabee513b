package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// Leading is a [Client] of a group that can find the node that leads a topic.
type Leading interface {
	// Leader returns the name of the leader's process. It fails as long as no other node could take over.
	Leader(ctx context.Context, topic string) (process string, err error)
}

// readRest is [harness.Victim].Rest.
const readRest = 15 * time.Second

// readStall is the time without a message after which a read begins again. Tests shorten it.
var readStall = 20 * time.Second

// probeBody marks a probe. Probes share the first queue with the load, because each queue may have another leader.
var probeBody = bytes.Repeat([]byte("probe "), 8)

// canFault returns the reason why the fault of a cell cannot be measured, or nil.
func (d *Driver) canFault(c results.Cell) error {
	switch _, loads := d.System.(Loader); {
	case c.Fault() == "":
	case strings.HasPrefix(c.Driver, factor.ExecPrefix):
		return unsupported("--fault: %s starts its own server, which rmqbench cannot strike: use none", d.Name())
	case c.Fault() == results.FaultMachine:
		return unsupported("--fault=machine works only with brokers of rmq, not with %s: use kill or freeze", d.Name())
	case c.Fault() == results.FaultKill && c.Mode().HasSlaves():
		return unsupported("--fault=kill: rmqbench cannot promote a slave of %s: use --repl=none or group", d.Name())
	case c.Consumers > 0 && !loads || harness.Lite(c):
		return unsupported("--fault with consumers or lite topics: rmqbench cannot audit %s then: measure them apart", d.Name())
	}
	return nil
}

// victim is a server under a fault.
type victim struct {
	*session
	leader *cluster.Process // nil: the fault hits all processes
	prober *sender          // with one lane, once it has connected
	failed atomic.Bool      // a probe has failed since the last one was sent
}

// fault implements [harness.SessionAbilities].Fault.
func (s *session) fault(ctx context.Context) (harness.Victim, error) {
	if err := s.connect(ctx); err != nil {
		return harness.Victim{}, err
	}
	v := &victim{session: s, prober: s.newSender(nil)}
	_, err := v.aim(ctx) // waits until another node could take over
	armed := harness.Victim{Aim: v.aim, Recover: v.recover, Read: v.read, Rest: readRest}
	if v.leader != nil || s.cell.Cell.Fault() == results.FaultFreeze {
		armed.Probe = v.probe
	}
	return armed, err
}

func (v *victim) aim(ctx context.Context) (processes []harness.Process, _ error) {
	if c := v.cell.Cell; c.Fault() == results.FaultPowerCut || !c.Mode().Elects {
		for _, p := range v.server.processes {
			processes = append(processes, p)
		}
		return processes, nil
	}

	leading, ok := v.client.(Leading)
	if !ok {
		return nil, unsupported("%s does not tell which node leads", v.driver.Name())
	}
	err := v.server.again(ctx, joinTimeout, func() error {
		name, err := leading.Leader(ctx, v.cell.Topics[0])
		i := slices.IndexFunc(v.server.processes, func(p *cluster.Process) bool { return p.Name == name })
		if i < 0 {
			return errors.Join(err, fmt.Errorf("the leader %q is none of its processes", name))
		}
		v.leader = v.server.processes[i]
		return err
	})
	return []harness.Process{v.leader}, err
}

func (v *victim) recover(ctx context.Context) error {
	if v.leader == nil {
		return v.startAgain(ctx)
	}
	_ = v.server.Finished(v.leader) // it was killed, and stays dead
	return nil
}

// probe connects again after a failure, as an application does if its client does not do so by itself.
func (v *victim) probe(_ context.Context, done func(error)) {
	if old := v.prober.lanes; v.failed.Swap(false) || old == nil {
		// If this fails, the old producer may still recover; its next failure leads here again.
		if fresh, err := v.unbatched(); err == nil {
			v.prober.lanes = []Producer{fresh}
			for _, p := range old {
				_ = p.Close() // it has failed
			}
		} else if old == nil {
			done(err)
			return
		}
	}
	m := NewMessage(v.group, func(err error) {
		if err != nil {
			v.failed.Store(true)
		}
		done(err)
	})
	m.Topic = v.cell.Topics[0]
	m.Body = probeBody
	v.prober.lanes[0].Send(m)
	m.Release()
}

func (v *victim) read(ctx context.Context, a *harness.Auditor) error {
	if err := v.server.revive(ctx, &endings{}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// A reader that began during an election may wait for ever, where a new one gets everything.
	stalled := time.AfterFunc(readStall, cancel)
	defer stalled.Stop()
	client, err := v.driver.Connect(ctx, v.driver.home, v.addr, v.cell.Cell)
	if err != nil {
		return err
	}
	err = readTopics(ctx, client, v.cell.Topics, a, func(body []byte) bool {
		stalled.Reset(readStall)
		return !bytes.Equal(body, probeBody)
	})
	if err != nil && !stalled.Stop() {
		err = fmt.Errorf("no message for %v: %w", readStall, err)
	}
	_ = client.Close() // it only read, and one of its nodes may be gone
	return err
}
