package failover

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/ledger"
	"rmq/internal/lab/repeat"
	"rmq/internal/lab/running"
	"rmq/internal/measure/results"
	"rmq/internal/wire/remoting"
)

// clusterRun is one cluster from its start to its audit.
type clusterRun struct {
	r      *failoverRun
	dir    string
	t      Target
	rig    rig
	net    *remoting.Client
	guard  *running.Guard // nil unless the cluster may hold messages of others
	topics cluster.Topics
	trials []*results.FailoverTrial

	runID     uint64     // in all bodies
	sent      int64      // above the numbers of the loads that have ended
	from      []int64    // the end of each queue when the load of the trials began
	load      *run.Group // runs the producers; nil while there is no load
	producers []*producer
	tail      tail
}

// begin starts a cluster, fills it, and puts it under load.
func (r *failoverRun) begin(ctx context.Context, with rig) (_ *clusterRun, err error) {
	r.made++
	e := &clusterRun{r: r, rig: with, runID: rand.Uint64()}
	// The name is new, so the stores that an earlier run has kept are neither opened nor removed.
	pattern := fmt.Sprintf("cluster-%d-", r.made)
	if e.dir, err = os.MkdirTemp(r.o.DataDir, pattern); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, e.end(ctx))
		}
	}()

	r.o.say("starting cluster %d", r.made)
	if e.t, err = r.o.start(ctx, e.dir, with); err != nil {
		return nil, err
	}
	clientOpts := remoting.ClientOptions{Name: "failover-admin", CallTimeout: patience}
	e.net, err = r.o.Driver.Client(context.WithoutCancel(ctx), clientOpts)
	if err != nil {
		return nil, err
	}

	if err := e.startGuard(ctx); err != nil {
		return nil, err
	}
	if err := e.makeTopics(ctx); err != nil {
		return nil, err
	}
	if err := e.fill(ctx); err != nil {
		return nil, fmt.Errorf("fill the log: %w", err)
	}
	if r.o.Tail {
		if err := e.tail.start(ctx, r.o.Driver, e.t.NameServer(), e.topics.Names, e.runID); err != nil {
			return nil, err
		}
	}
	// Only the first cluster is calibrated; the later ones get the same load.
	if r.f.RatePerS == 0 {
		if err := e.calibrate(ctx); err != nil {
			return nil, err
		}
	}

	// The audit covers only later messages, which leaves out the fill and the calibration.
	_, addr, err := e.t.Leader(ctx)
	if err != nil {
		return nil, err
	}
	e.from, err = e.topics.Ends(ctx, addr)
	if err != nil {
		return nil, err
	}
	return e, e.startLoad(ctx, r.f.Clients)
}

// makeTopics creates the topics and waits until the NameServer has their routes.
func (e *clusterRun) makeTopics(ctx context.Context) error {
	// The topics stay. With equal names, their routes would also lead to the cluster of an earlier run.
	suffix := ""
	if name := e.r.o.Cluster; name != "" {
		suffix = fmt.Sprintf("-%08x", crc32.ChecksumIEEE([]byte(name)))
	}
	e.topics = cluster.Topics{Client: e.net, Queues: e.r.o.Queues}
	for i := range e.r.o.Topics {
		e.topics.Names = append(e.topics.Names, fmt.Sprintf("FailoverTopic%05d%s", i, suffix))
	}

	// Retry for a while: the leader may be changing.
	err := repeat.Until(ctx, patience, 100*time.Millisecond, func() error {
		_, addr, err := e.t.Leader(ctx)
		if err != nil {
			return err
		}
		return e.topics.Make(ctx, addr, "")
	})
	if err != nil {
		return err
	}

	// They are made side by side, so any may be the last.
	left := e.topics.Names
	return repeat.UntilStalled(ctx, patience, 20*time.Millisecond, func() error {
		for ; len(left) > 0; left = left[1:] {
			if len(byRoute(e.net, e.t.NameServer(), left[0])(ctx)) == 0 {
				return fmt.Errorf("the NameServer has no route of %s", left[0])
			}
		}
		return nil
	})
}

// end stops the load, audits the trials, ends the cluster, and removes the stores unless Options.Keep is set. It also
// works on a cluster that has only partly started.
func (e *clusterRun) end(ctx context.Context) error {
	err := errors.Join(e.stopLoad(), e.tail.close())
	if err == nil && len(e.trials) > 0 && e.r.o.Target == "" {
		e.r.o.say("reading back %d trials", len(e.trials))
		err = e.audit(ctx, ledger.Search{Read: e.readQueues, Every: time.Second, Patience: patience})
	}
	if e.net != nil {
		err = errors.Join(err, e.net.Close())
	}
	if e.t != nil {
		err = errors.Join(err, e.t.Stop())
	}
	if !e.r.o.Keep {
		err = errors.Join(err, host.RemoveAll(e.dir))
	}
	return err
}
