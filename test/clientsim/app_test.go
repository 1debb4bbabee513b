//go:build clientsim

package clientsim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync/atomic"
	"time"

	"rmq/client"
)

// forever is the context of the applications' calls, so that only the client's own timeouts end them.
var forever = context.Background()

// app is a process with one client.
type app struct {
	t      *trial
	ip     string
	link   *link
	client *client.Client
	killed atomic.Bool

	// The time during which a callback or handler ran. The client is not to blame for it. Guarded by trial.mu.
	running   int
	busySince time.Time
	busyTotal time.Duration
}

// newApp starts a process on a new machine, whose link carries rate bytes a second.
func (t *trial) newApp(rate int) *app {
	t.machines++
	return t.newAppAt(fmt.Sprint("10.0.1.", t.machines), rate)
}

func (t *trial) newAppAt(ip string, rate int) *app {
	l := &link{cluster: t.cluster, host: t.net.Host(ip), rtt: t.rtt, rate: rate, bufferPackets: pick(t.rng, 4, 16, 128)}
	c, err := client.New(client.Options{NameServers: t.nameServer, IP: netip.MustParseAddr(ip), Dialer: l, Logger: t.log.With("app", ip)})
	must(err)
	a := &app{t: t, ip: ip, link: l, client: c}
	t.apps = append(t.apps, a)
	return a
}

// kill takes the network away at once. Nothing that the process does afterwards counts.
func (a *app) kill() {
	a.t.note("kill %s", a.ip)
	a.killed.Store(true)
	a.link.host.Down()
	go a.client.Close(canceled())
}

func (a *app) close() {
	if !a.killed.Load() {
		a.closeWithin(2*timeout, "Client.Close", a.client.Close)
	}
}

// closeWithin checks that a Close ends in time, apart from the callbacks and handlers for which it waits.
func (a *app) closeWithin(limit time.Duration, name string, closer func(context.Context) error) {
	a.t.note("%s at %s", name, a.ip)
	before := a.busy()
	took := a.t.measure(name, func() { closer(forever) })
	if took -= a.busy() - before; took > limit {
		a.t.violate(callsEnd, name+" at %s took %v beyond callbacks and handlers, the limit is %v", a.ip, took, limit)
	}
}

// work runs the body of a callback or handler.
func (a *app) work(f func()) {
	a.addRunning(1)
	defer a.addRunning(-1)
	f()
}

// busy returns the time so far during which any work ran.
func (a *app) busy() time.Duration { return a.addRunning(0) }

func (a *app) addRunning(n int) (busy time.Duration) {
	a.t.mu.Lock()
	defer a.t.mu.Unlock()
	if a.running > 0 {
		a.busyTotal += time.Since(a.busySince)
	}
	a.busySince = time.Now()
	a.running += n
	return a.busyTotal
}

// Bodies are slices of these. Text compresses well, noise does not.
var (
	text  = bytes.Repeat([]byte(`{"sku":"A-1047","status":"SHIPPED","currency":"EUR","amount":12}`), 16<<10)
	noise = func() []byte {
		b := make([]byte, 512<<10)
		rand.NewChaCha8([32]byte{}).Read(b)
		return b
	}()
)

// bodies is a distribution of bodies. Producers compress the large ones.
type bodies struct {
	smallBytes   int
	largeBytes   int
	largePercent int
	noisy        bool
}

func (t *trial) drawBodies() bodies {
	b := bodies{smallBytes: pick(t.rng, 20, 200, 1000), largeBytes: 6000, largePercent: pick(t.rng, 0, 0, 5, 20), noisy: t.oneIn(3)}
	if t.oneIn(5) {
		b.largeBytes = min(t.limitBytes*3/4, 100_000)
		b.largePercent = 1
	}
	return b
}

func (b bodies) draw(rng *rand.Rand) []byte {
	size := b.smallBytes
	if rng.IntN(100) < b.largePercent {
		size = b.largeBytes
	}
	source := text
	if b.noisy {
		source = noise
	}
	return source[rng.IntN(1000):][:size:size]
}
