package results

// Roles of a host.
const (
	RoleNode = "node" // it runs a broker
	RoleLoad = "load" // it runs producers and consumers
)

// Machine is one host of a run across several.
type Machine struct {
	Name    string    `json:"name"` // as the user gave it
	Role    string    `json:"role"`
	Address string    `json:"address"` // at which the others reach it
	Env     Env       `json:"env"`
	Probe   *ProbeRun `json:"probe,omitempty"` // of nodes
}

// HostUse is what one host used during a measurement, by its own clock.
type HostUse struct {
	Name          string   `json:"name"`
	Role          string   `json:"role"`
	CPUs          int      `json:"cpus"`
	SpanS         float64  `json:"span_s"`
	OwnCPUS       float64  `json:"own_cpu_s"` // of its servers, or of its load
	ForeignCPUS   *float64 `json:"foreign_cpu_s,omitempty"`
	StealS        *float64 `json:"steal_s,omitempty"`
	DevWriteBytes *int64   `json:"dev_write_bytes,omitempty"`
	DevFlushes    *int64   `json:"dev_flushes,omitempty"`
}

// share returns CPU seconds as a share of all cores of the host.
func (h HostUse) share(seconds *float64) *float64 {
	return share(seconds, float64(h.CPUs)*h.SpanS)
}

// worstHost returns the largest share of its cores that a counter has on any host, nil if none has the counter.
func (r *Result) worstHost(counter func(HostUse) *float64) (worst *float64) {
	for _, h := range r.Hosts {
		if s := h.share(counter(h)); s != nil && (worst == nil || *s > *worst) {
			worst = s
		}
	}
	return worst
}
