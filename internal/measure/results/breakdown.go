package results

import "rmq/internal/disk/sendtime"

// Breakdown shows where the messages of the measured phase spent their time.
type Breakdown struct {
	Median  Spent `json:"median"`  // the mean of the messages within about 3 % of the median latency
	Slowest Spent `json:"slowest"` // the mean of the slowest percent
}

// Spent divides a latency into parts, which add up to it.
type Spent struct {
	QueueUS    float64 `json:"queue_us,omitempty"` // behind other messages: in the generator, the socket or the broker
	AppendUS   float64 `json:"append_us,omitempty"`
	WriteUS    float64 `json:"write_us,omitempty"`
	SyncUS     float64 `json:"sync_us,omitempty"`
	ReplicaUS  float64 `json:"replica_us,omitempty"`
	ResponseUS float64 `json:"response_us,omitempty"`
	// UnexplainedUS is the rest, which includes the network and the client.
	UnexplainedUS float64 `json:"unexplained_us,omitempty"`
}

// Unexplained is the name of the time that no part covers.
const Unexplained = "unexplained"

// All yields the name and the microseconds of each part, and the unexplained rest last.
func (s Spent) All(yield func(part string, us float64) bool) {
	for part, us := range [sendtime.NumParts]float64{s.QueueUS, s.AppendUS, s.WriteUS, s.SyncUS, s.ReplicaUS, s.ResponseUS} {
		if !yield(sendtime.Part(part).String(), us) {
			return
		}
	}
	yield(Unexplained, s.UnexplainedUS)
}

// TotalUS returns the latency.
func (s Spent) TotalUS() (total float64) {
	for _, us := range s.All {
		total += us
	}
	return total
}
