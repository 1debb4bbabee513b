package monitor

import (
	"math"
	"strings"
	"sync"
	"time"

	"rmq/internal/base/memory"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/stats"
	"rmq/internal/wire/codec"
)

// The history has a value a minute for six hours, and no more than maxHistories lines of 1.4 KiB: 6 MiB.
const (
	historyStep   = time.Minute
	historyLength = 360
	maxHistories  = 4096
)

// history records the broker's activity of the last hours, for the charts of the console. It is kept in memory only,
// so it begins anew at each start. Safe for concurrent use.
type history struct {
	mu    sync.Mutex
	at    time.Time // the time of the newest values
	taken int       // samples so far; sample n of each line is at n % historyLength
	lines map[historyKey]*historyLine
	// short is set while memory is: there are no new lines then, and one that has been 0 for a sample goes.
	short bool
	lacks int // lines below maxHistories for which there is no memory
}

// historyKey identifies a line. name is a topic, a group, or "" for the whole broker.
type historyKey struct {
	kind historyKind
	name string
}

// historyKind is the quantity that a line records.
type historyKind uint8

const (
	historyIn  historyKind = iota // messages a second that came in, by topic
	historyOut                    // messages a second that went out, by group
	historyLag                    // messages that a group has not consumed
)

// historyLine is one line of a chart: a ring of its last historyLength samples.
type historyLine struct {
	last   int // the number of the newest sample that is not 0
	values [historyLength]float32
}

// begin starts the next sample, in which every value is 0 until set is called. It drops lines that have only zeros.
// Called with mu held.
func (h *history) begin(now time.Time) {
	h.at = now
	h.taken++
	for key, l := range h.lines {
		if h.taken-l.last >= historyLength || h.short && h.taken-l.last > 1 {
			delete(h.lines, key)
		}
		l.values[h.taken%historyLength] = 0
	}
}

// set records a value in the current sample. It drops the value of a new line if there is no room for it.
// Called with mu held.
func (h *history) set(kind historyKind, name string, value float64) {
	if value == 0 {
		return
	}

	key := historyKey{kind, name}
	l := h.lines[key]
	if l == nil {
		if len(h.lines) >= maxHistories-h.lacks {
			return
		}
		if h.lines == nil {
			h.lines = map[historyKey]*historyLine{}
		}
		l = &historyLine{}
		h.lines[key] = l
	}
	l.last = h.taken
	l.values[h.taken%historyLength] = float32(value)
}

// line returns the values of a line, rounded to two decimals, oldest first. All lines have the same length. Called with
// mu held.
func (h *history) line(kind historyKind, name string) []float64 {
	values := make([]float64, min(h.taken, historyLength))
	if l := h.lines[historyKey{kind, name}]; l != nil {
		oldest := h.taken - len(values) + 1
		for i := range values {
			v := float64(l.values[(oldest+i)%historyLength])
			values[i] = math.Round(100*v) / 100
		}
	}
	return values
}

// SampleHistory adds one sample to the history. It is called once every historyStep.
func (svc *Service) SampleHistory() {
	now := svc.Clock()

	out := map[string]float64{}
	svc.Stats.Groups.Each(func(key string, g *stats.GroupStats) bool {
		_, group, _ := strings.Cut(key, names.TopicGroupSeparator)
		minute, _, _ := g.Get.View(now, false)
		out[group] += minute.TPS
		return true
	})

	// Only a leader reports lag, because the console adds up the figures of the brokers.
	lag := map[string]float64{}
	if svc.lead.Leads() {
		svc.Progress.EachConsumed(func(group, topic string) bool {
			if !names.IsSystemGroup(group) {
				lag[group] += float64(svc.behind(group, topic))
			}
			return true
		})
	}

	h := &svc.history
	h.mu.Lock()
	defer h.mu.Unlock()
	h.short = !svc.Memory.Fits(memory.Chart)
	spare := max(svc.Memory.Limit.Of(memory.State)-svc.Memory.State().Sum(), 0) / memory.Chart.Bytes
	h.lacks = int(max(int64(maxHistories-len(h.lines))-spare/2, 0))
	h.begin(now)
	h.set(historyIn, "", svc.Stats.TPS("BROKER_PUT_NUMS", ""))
	h.set(historyOut, "", svc.Stats.TPS("BROKER_GET_NUMS", ""))
	for group, n := range lag {
		h.set(historyLag, group, n)
	}
	for group, rate := range out {
		h.set(historyOut, group, rate)
	}
	svc.Stats.Topics.Each(func(topic string, t *stats.TopicStats) bool {
		minute, _, _ := t.Put.View(now, false)
		h.set(historyIn, topic, minute.TPS)
		return true
	})
}

// behind returns the number of messages of a topic that a group has not consumed.
func (svc *Service) behind(group, topic string) (sum int64) {
	if t := svc.Meta.Topics.Get(topic); t != nil {
		for id := range t.ReadQueueNums {
			at := svc.Progress.ProgressOf(group, topic, id)
			sum += max(at.End-at.Next, 0)
		}
	}
	return sum
}

// answerHistory answers GET_HISTORY.
func (svc *Service) answerHistory(x *rpc.Exchange, q *codec.HistoryHeader) error {
	h := &svc.history
	h.mu.Lock()
	defer h.mu.Unlock()

	body := codec.History{
		At:         h.at.UnixMilli(),
		StepMillis: historyStep.Milliseconds(),
	}
	switch {
	case q.Topic != "":
		body.In = h.line(historyIn, q.Topic)
	case q.Group != "":
		body.Out = h.line(historyOut, q.Group)
		body.Lag = h.line(historyLag, q.Group)
	default:
		body.In = h.line(historyIn, "")
		body.Out = h.line(historyOut, "")
	}
	return x.Body(body)
}

// Count implements [feature.Feature].
func (svc *Service) Count(b *memory.Bill) {
	svc.history.mu.Lock()
	defer svc.history.mu.Unlock()
	b.Add(memory.Chart, len(svc.history.lines))
}
