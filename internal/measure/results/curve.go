package results

// RateEqual in [Load].RateFrom marks the load that all compared cells were offered: half the throughput of the slowest.
const RateEqual = "equal"

// LoadPoint is the latency at one offered load, from the due time.
type LoadPoint struct {
	OfferedPerS float64 `json:"offered_per_s"` // as scheduled, and the same in each round
	AckedPerS   float64 `json:"acked_per_s"`
	Latency     Latency `json:"latency_us"`
	Sustained   bool    `json:"sustained"`
}

// Floor is the load of some cells on a server that responds at once and stores nothing: the share of the load generator
// and the machine in their figures.
type Floor struct {
	Cells       []string `json:"cells"` // IDs
	Part        Part     `json:"part"`
	OfferedPerS float64  `json:"offered_per_s,omitempty"` // of an open loop
	AckedPerS   float64  `json:"acked_per_s"`
	Latency     Latency  `json:"latency_us"`
}
