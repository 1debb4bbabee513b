package harness

import (
	"cmp"
	"strconv"

	"rmq/internal/measure/factor"
)

// Split divides a task among at most n machines. Each share has topics of its own and consumes them itself, so that no
// latency spans two clocks. Together the shares have the producers, the consumers, the rate and the queues of the task;
// where it has fewer topics than machines, each gets one with a part of the queues.
func (t Task) Split(n int) []Task {
	c := t.Workload.Cell
	n = min(n, Connections(c), max(c.Topics, c.Queues))
	if c.Consumers > 0 {
		n = min(n, c.Consumers)
	}
	if n == 1 {
		return []Task{t}
	}

	shares := make([]Task, n)
	for i := range shares {
		part := func(total int) int { return (total + n - 1 - i) / n }
		s := t
		s.RunID += uint64(i)
		s.Seed = uint64(seedOf(int64(t.Seed), strconv.Itoa(i)))
		s.RatePerS /= float64(n)
		s.Workload.OpenWindow = max(1, part(cmp.Or(t.Workload.OpenWindow, DefaultOpenWindow)))

		own := c
		own.Producers = part(c.Producers)
		own.Consumers = part(c.Consumers)
		own.Topics = part(c.Topics)
		if c.Topics < n {
			own.Topics = 1
			own.Queues = part(c.Topics * c.Queues)
		}
		levels := map[string]string{}
		if c.Extra[FactorConnections] != "" {
			levels[FactorConnections] = strconv.Itoa(part(Connections(c)))
		}
		if backlog := c.Bytes(FactorBacklog); backlog > 0 {
			levels[FactorBacklog] = factor.FormatSize(max(backlog/int64(n), int64(c.SizeBytes)))
		}
		s.Workload.Cell = own.With(levels)
		shares[i] = s
	}
	return shares
}
