package harness

import (
	"slices"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/diskstats"
	"rmq/internal/measure/results"
)

// taken returns the messages of the part that were acknowledged so far. No worker may be running.
func (p *partRun) taken() (t results.Taken) {
	for _, w := range p.workers {
		n := w.pub.stored.Load()
		bytes := w.sizedBytes
		if w.sized == nil {
			bytes = n * int64(p.wl.Cell.SizeBytes)
		}
		t.Add(results.Taken{Messages: n, BodyBytes: bytes}, 1)
	}
	if w := p.neighbour; w != nil {
		t.Add(results.Taken{Messages: 1, BodyBytes: neighbourBytes}, w.ackedSeqs.Without(&ledger.Set{}))
	}
	return t
}

// bill returns the costs between the snapshots before the load and after its final sync; nil without those.
func (p *partRun) bill(first, last *snapshot) *results.Bill {
	if !p.wl.Cell.Stores() || p.fault != nil {
		return nil
	}
	b := &results.Bill{Taken: p.taken(), ReadBytes: diff(first.target.ReadBytes, last.target.ReadBytes)}
	b.Add(p.filled, -1)
	b.WrittenBytes, _ = p.written(first, last)
	if !p.wl.Cell.Networked() && b.ReadBytes == nil {
		b.ReadBytes = diff(first.ownReads, last.ownReads)
	}
	for _, n := range last.target.Nodes {
		use := results.NodeUse{Name: n.Name, CPUS: n.CPUS - first.target.node(n.Name).CPUS}
		for i := range p.snaps {
			use.MemoryBytes = max(use.MemoryBytes, p.snaps[i].target.node(n.Name).MemoryBytes)
		}
		b.Nodes = append(b.Nodes, use)
	}
	return b
}

// node returns the counters of a node; zeros if it does not run.
func (c *Counters) node(name string) results.NodeUse {
	if i := slices.IndexFunc(c.Nodes, func(n results.NodeUse) bool { return n.Name == name }); i >= 0 {
		return c.Nodes[i]
	}
	return results.NodeUse{}
}

// written returns the bytes that the target has written to the disk, nil if they are not known, and whether they were told apart
// from those of other processes.
func (p *partRun) written(first, last *snapshot) (_ *int64, apart bool) {
	dev := diff(first.disk.WriteBytes, last.disk.WriteBytes)
	own := diff(first.ownWrites, last.ownWrites)
	if dev == nil || own == nil {
		return dev, false
	}
	if d := diff(first.target.DiskBytes, last.target.DiskBytes); d != nil {
		*own += *d
	}
	// own misses writes to pages that were already dirty. The logs and the prepared bytes are a lower bound.
	atLeast := last.target.PreparedBytes - first.target.PreparedBytes
	if p.wl.Cell.Extra[FactorCompression] == "" {
		atLeast += (last.target.LogBytes - first.target.LogBytes) * int64(p.wl.Nodes())
	}
	written := max(*own, atLeast)
	if p.turn == 0 { // else write-back falls into the turns of others too
		written = min(*dev, written)
	}
	return &written, true
}

// spaceOf returns the space of the messages t in dir, which had the files before. It is nil if the target may have removed some.
func spaceOf(w *Workload, dir string, before diskstats.Files, t results.Taken) *results.Space {
	if dir == "" || t.Messages == 0 || Steady(w.Cell) || w.Cell.Extra[results.FactorTier] != "" {
		return nil
	}
	s := &results.Space{Taken: t, Nodes: w.Nodes()}
	s.StoredBytes, s.ReservedBytes = diskstats.FilesIn(dir).Since(before)
	return s
}

// completeBill adds what is known only after the audit, which has let the target write everything out.
func (p *partRun) completeBill(r *results.Result, session Session, before diskstats.Files) {
	if r.Bill == nil || r.Verify == nil {
		return
	}
	if r.Verify.Expired == 0 && r.Verify.NoScan != ErrConsumed.Error() {
		r.Bill.Space = spaceOf(p.wl, p.can.StoreDir, before, p.taken())
	}
	if p.wl.Kill {
		r.Bill.ReplayedBytes = session.Counters().ReplayedBytes
	}
}
