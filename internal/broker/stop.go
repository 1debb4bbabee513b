package broker

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Shutdown stops the broker: it unregisters from the name servers, ends held pulls and timers, serves the requests
// that it has read, saves its tables, and closes the store last. ctx bounds how long clients may take to read their
// answers. A second call does nothing and returns the same error. See also [Broker.Drain].
func (b *Broker) Shutdown(ctx context.Context) error {
	b.stopped.Do(func() {
		b.stopErr = b.shutdown(ctx)
	})
	return b.stopErr
}

// shutdown also cleans up after a failed start, so any part of the broker may be missing.
func (b *Broker) shutdown(ctx context.Context) error {
	if b.env.Tasks == nil {
		return nil
	}

	// A node that leads after a drain has no successor to wait for.
	b.lead.BeginStop()
	if !b.env.Draining.Load() {
		b.handover(ctx)
	}
	served := b.env.Serving.Swap(false)
	b.storage.AwaitScrub()
	var errs []error

	// After a failed load the tables are incomplete, and must not replace the files.
	var loaded []feature.Feature
	if b.loaded() {
		loaded = b.features
		// Freeze the saved list of consumers before closing their connections empties it.
		errs = append(errs, b.clients.Consumers.Keep())
	}
	if b.serve != nil {
		b.serve.Cancel()
		errs = append(errs, b.serve.Wait())
	}

	// Unregister while requests are still answered, so that clients can move.
	b.withdraw(ctx)
	b.lead.Term().End()
	for _, f := range loaded {
		f.Stop()
	}

	b.endRequests(ctx)
	if b.mux.Server != nil {
		if err := b.mux.Server.Shutdown(ctx); err != nil {
			b.env.Log.Warn("stopping: clients did not read their last responses in time", "err", err)
		}
		errs = append(errs, b.mux.Server.Close())
	}

	b.env.Tasks.Cancel()
	errs = append(errs, b.env.Tasks.Wait())

	// No request can change the tables any more. They are saved to the log, so the store closes after them.
	if loaded != nil {
		errs = append(errs, b.saveProgress(), b.flush(true))
	}
	for _, f := range loaded {
		errs = append(errs, f.Close())
	}
	if b.store.Backend != nil {
		errs = append(errs, b.store.Close())
	}
	errs = append(errs, b.env.End())

	err := errors.Join(errs...)
	if served && err == nil {
		b.env.Log.Info("broker stopped")
	}
	return err
}

// handoverWait bounds how long a stop waits for another node to take the lead.
const handoverWait = 2 * time.Second

// handover makes another node lead before this one stops answering, if the log can do that. Refusals then name
// the new leader.
func (b *Broker) handover(ctx context.Context) {
	if !b.env.Serving.Load() || !b.lead.Leads() {
		return
	}
	if b.store.Poison.Load() != nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, handoverWait)
	defer cancel()
	err := b.yield(func() error {
		return b.store.Handover(ctx)
	})
	if err != nil {
		b.env.Log.Warn("no other member took the lead before this one stopped", "err", err)
	}
}

// ending is the last phase of a broker, in which it refuses every request.
type ending struct {
	begun   atomic.Bool
	refused atomic.Int64 // when a request was refused last, ms
}

const (
	endingQuiet = 50 * time.Millisecond // after so long without a request, the clients count as gone
	endingMost  = time.Second           // bounds the phase, because some clients retry forever
)

// refuseEnding answers a request that came too late. On this response code, stock clients send their message to another
// broker, and ours stop using the connection.
func (b *Broker) refuseEnding(c *remoting.Conn, req *codec.Command) {
	b.ending.refused.Store(time.Now().UnixMilli())
	no := reject.New(protocol.ResponseServiceNotAvailable,
		reject.NotAvailable+"the broker is shutting down, nothing was stored or changed: ask another one")
	if st := b.lead.Role(); st.IsFollower() {
		no.Leader = st.LeaderAddr
		no.Term = st.Epoch
	}
	resp := no.Answer(req)
	resp.Add(codec.ExtClosing, "true")
	c.Reply(req, resp)
}

// part refuses requests until the clients have gone. A connection that is closed during a request leaves its client
// without an answer, and so in doubt whether a message is stored. A client that waits for an answer may send its next
// request once it has that.
func (b *Broker) part(ctx context.Context) {
	worked := time.Now()
	b.ending.refused.Store(worked.UnixMilli())
	b.ending.begun.Store(true)
	b.await(ctx, func() bool {
		now := time.Now()
		if b.working() {
			worked = now
		}
		refused := time.UnixMilli(b.ending.refused.Load())
		quiet := min(now.Sub(worked), now.Sub(refused)) >= endingQuiet
		return quiet || now.Sub(worked) >= endingMost || len(b.mux.Server.Conns(nil)) == 0
	})
}

// working reports whether any request still waits for its answer.
func (b *Broker) working() bool {
	return b.produce.Busy() || b.mux.Busy()
}

// endRequests stops serving requests. Each request that was read is answered, or refused if its work has not begun.
func (b *Broker) endRequests(ctx context.Context) {
	if b.mux.Server != nil {
		b.part(ctx)
		b.mux.Server.Stop()
		b.await(ctx, b.mux.Server.Quiet)
	}
	b.mux.CloseQueues()
	b.produce.StopForwarding()
	b.await(ctx, func() bool {
		return !b.working()
	})
}

// await waits until done, or until ctx ends.
func (b *Broker) await(ctx context.Context, done func() bool) {
	const often = time.Millisecond
	for !done() {
		select {
		case <-ctx.Done():
			b.env.Log.Warn("stopping: requests that took too long are dropped", "err", ctx.Err())
			return
		case <-time.After(often):
		}
	}
}
