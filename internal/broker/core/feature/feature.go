// Package feature is the interface through which a broker starts, stops and directs its parts.
package feature

import (
	"time"

	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/server/health"
)

// Feature is a part of a broker. The broker calls each method on all features, in the order in which they were added:
//
//	made   Routes
//	start  Load, Run, then the role is applied, the ports open, Serve
//	role   Lead if this node begins to lead, then RoleChanged
//	stop   Stop, then the connections end, the goroutines of Run end, Save, Close
//
// A feature embeds [Base], and has only the methods that it needs. It registers its tables when it is made.
type Feature interface {
	// Routes registers the requests of the feature. There is no configuration and no store yet.
	Routes(m *rpc.Mux)
	// Load reads the state of the feature. The store is open.
	Load() error
	// Run starts goroutines in g, which ends after the last request.
	Run(g *run.Group)
	// Serve starts goroutines in g, which ends first when the broker stops. An error ends the whole group, and with it
	// all changes of role: open a port in Load, which may fail, and accept its connections here.
	Serve(g *run.Group)

	// Lead is called when this node begins to lead, before it changes metadata. The feature attaches its work to the term.
	Lead(t *lead.Term)
	// RoleChanged is called after each change of the role or of the leader.
	RoleChanged(r lead.Role)

	// Sweep ends the waits that have timed out. It is called ten times a second.
	Sweep(now time.Time)
	// Disconnect is called when a connection has ended.
	Disconnect(c *rpc.Conn)
	// Count adds the lasting state and the statistics of the feature to a bill. It is called twice a second under a memory limit.
	Count(b *memory.Bill)
	// Collect emits the metrics of the feature.
	Collect(m metrics.Scrape)
	// Describe adds the keys of the feature to the broker's runtime information.
	Describe(info map[string]string)
	// Conditions returns the faults that the feature has now. It is called at least once a second while the broker
	// serves, from any goroutine, and must not wait for a disk or the network.
	Conditions() []health.Condition

	// Stop answers the requests that wait, because the broker stops.
	Stop()
	// Save writes the progress that the next leader, or the next start, would otherwise repeat.
	Save() error
	// Close releases what is left. The store is still open.
	Close() error
}

// Base is a [Feature] that does nothing.
type Base struct{}

// Routes implements [Feature].
func (Base) Routes(*rpc.Mux) {}

// Load implements [Feature].
func (Base) Load() error { return nil }

// Run implements [Feature].
func (Base) Run(*run.Group) {}

// Serve implements [Feature].
func (Base) Serve(*run.Group) {}

// Lead implements [Feature].
func (Base) Lead(*lead.Term) {}

// RoleChanged implements [Feature].
func (Base) RoleChanged(lead.Role) {}

// Sweep implements [Feature].
func (Base) Sweep(time.Time) {}

// Disconnect implements [Feature].
func (Base) Disconnect(*rpc.Conn) {}

// Count implements [Feature].
func (Base) Count(*memory.Bill) {}

// Collect implements [Feature].
func (Base) Collect(metrics.Scrape) {}

// Describe implements [Feature].
func (Base) Describe(map[string]string) {}

// Conditions implements [Feature].
func (Base) Conditions() []health.Condition { return nil }

// Stop implements [Feature].
func (Base) Stop() {}

// Save implements [Feature].
func (Base) Save() error { return nil }

// Close implements [Feature].
func (Base) Close() error { return nil }
