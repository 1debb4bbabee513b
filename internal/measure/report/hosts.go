package report

import (
	"fmt"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// hostsBlock shows the machines of a run across several.
func (r *Renderer) hostsBlock() *page.Block {
	t := &page.Table{Spare: []string{"address", "file system"}}
	for _, m := range r.run.Manifest.Machines {
		row := t.Row()
		row.Left("host", m.Name)
		row.Left("runs", map[string]string{results.RoleNode: "a broker", results.RoleLoad: "load"}[m.Role])
		row.Left("address", m.Address)
		row.Right("cores", fmt.Sprint(m.Env.Host.CPUs))
		row.Right("CPU used", r.mostCPU(m))
		row.Left("file system", orDash(m.Env.Disk.FSType))
		if m.Probe != nil {
			if sync, ok := m.Probe.Find(results.LimitSync(results.StateWritten, 1)); ok {
				row.Right("one fsync", results.FormatIn(sync.Value, sync.Unit))
			}
		}
	}
	return (&page.Block{ID: "hosts", Title: "Hosts", Lead: "CPU used is the largest share of its cores in any measurement."}).Add(t)
}

// mostCPU returns the largest share of a machine's cores that its broker or its load has used.
func (r *Renderer) mostCPU(m results.Machine) string {
	most := -1.0
	for _, v := range r.cells {
		for _, part := range v.Runs.Measurements {
			for _, h := range part.Hosts {
				if h.Name == m.Name && h.Role == m.Role && h.SpanS > 0 && h.CPUs > 0 {
					most = max(most, h.OwnCPUS/h.SpanS/float64(h.CPUs))
				}
			}
		}
	}
	if most < 0 {
		return "–"
	}
	return results.FormatPercent(most)
}
