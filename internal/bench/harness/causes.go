package harness

import (
	"slices"
	"strings"

	"rmq/internal/disk/sendtime"
	"rmq/internal/measure/results"
)

// CompleteTimed is Complete for a message whose parts rmq has timed. way is that of its connection, or nil for an
// engine in this process.
func CompleteTimed(o *Op, t *sendtime.Timing, way *sendtime.Way) {
	c := o.owner.clock
	o.acked = c.now()
	if o.parts == nil {
		o.parts = new(sendtime.Parts)
	}
	*o.parts = t.Parts
	o.timed = true
	origin := c.process + c.skipped()
	inside := t.Parts.Total()
	if way == nil {
		o.parts[sendtime.Response] += max(0, origin+o.acked-t.Began-inside)
	} else {
		// The broker cannot see how long a request has waited in the socket.
		outside := max(0, o.acked-o.sent-inside)
		o.parts[sendtime.Queue] += min(way.Waited(origin+o.sent, t.Began), outside)
	}
	o.owner.push(o, o.acked)
}

// spent converts the parts of a latency.
func spent(latency int64, p *sendtime.Parts) results.Spent {
	return results.Spent{
		QueueUS:       us(p[sendtime.Queue]),
		AppendUS:      us(p[sendtime.Append]),
		WriteUS:       us(p[sendtime.Write]),
		SyncUS:        us(p[sendtime.Sync]),
		ReplicaUS:     us(p[sendtime.Replica]),
		ResponseUS:    us(p[sendtime.Response]),
		UnexplainedUS: us(max(0, latency-p.Total())),
	}
}

// setBreakdown gives the result the parts of the median and of the slowest percent.
func (o *Outcome) setBreakdown(s sendtime.Spectrum) {
	median, slowest := s.Median(), s.SlowestPercent()
	o.Spectrum = s
	o.Result.Breakdown = &results.Breakdown{
		Median:  spent(median.Latency, &median.Parts),
		Slowest: spent(slowest.Latency, &slowest.Parts),
	}
}

// stallCauses names the cause of an append's wait for room, by the detail of its event.
var stallCauses = map[string]string{
	"roll":     results.EventRoll,
	"flush":    sendtime.Sync.String(),
	"write":    sendtime.Write.String(),
	"dispatch": sendtime.Queue.String(),
}

// blocks returns the cause that an event is to the sends which it overlaps, or "" if they can go on beside it.
func (e *event) blocks() string {
	switch {
	case e.follower:
		return ""
	case e.kind == results.EventElection || e.kind == results.EventLeader:
		return results.EventElection
	case e.kind == results.EventGC:
		return results.EventGC
	case e.kind == results.EventStall:
		return stallCauses[e.detail]
	}
	return ""
}

// explain returns the cause of a slow message, "" if it is unexplained, and the kinds of the events that overlap it.
// With watched unset, the target is not rmq, and its driver reports only events that delay messages.
//
// The cause is the first of these:
//   - an event that blocked sends for most of the latency;
//   - the largest part, if it exceeds the unexplained rest;
//   - an event that blocked sends for most of that rest;
//   - for a message without a timing, the largest part of a slow send that overlaps most of it.
func (l *eventLog) explain(m *worst, watched bool) (cause, during string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	var kinds []string
	var blocked, alike string
	var blockedFor int64
	longest := event{took: -1}
	alikeFor := m.resp / 2
	for _, e := range l.events {
		overlap := min(e.at, m.due+m.resp) - max(e.at-e.took, m.due)
		switch {
		case overlap < 0:
		case e.kind != sendtime.EventSlowSend:
			kinds = append(kinds, e.kind)
			if overlap > blockedFor && e.blocks() != "" {
				blocked = e.blocks()
				blockedFor = overlap
			}
			if e.took > longest.took {
				longest = e
			}
		case overlap > alikeFor:
			alike = e.detail
			alikeFor = overlap
		}
	}
	slices.Sort(kinds)
	during = strings.Join(slices.Compact(kinds), ", ")

	rest := m.resp - m.parts.Total()
	switch largest := m.parts.Largest(); {
	case !watched && longest.kind != "":
		return longest.kind, during
	case blockedFor > m.resp/2:
		return blocked, during
	case m.parts[largest] > rest:
		return largest.String(), during
	case blockedFor > rest/2:
		return blocked, during
	case !m.timed:
		return alike, during
	}
	return "", during
}
