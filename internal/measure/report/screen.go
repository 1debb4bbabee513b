package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// screen returns the headline of a run with a single cell, for a terminal.
func (v *cellView) screen(detailed bool) *page.Block {
	c := v.Cell
	setting := []string{"flush", "repl", "topics"}
	if detailed || c.Write != factor.Named("write").Default {
		setting = append(setting, "write")
	}
	setting = append(setting, slices.Sorted(maps.Keys(c.Extra))...)

	figures := &page.Facts{Width: 12}
	figures.Add("setting", levelWords(c, setting))
	v.addSpeed(figures, detailed)
	if floor := floorText([]*cellView{v}); floor != "" {
		figures.Add("floor", floor)
	}
	if detailed {
		v.addCost(figures)
	}
	for _, p := range v.parts() {
		if p == v.any() || p.Backlog != nil {
			figures.Items = append(figures.Items, v.consumerFacts(p)...)
		}
	}
	return page.Group("", figures)
}

// addSpeed adds the rate and the latencies.
func (v *cellView) addSpeed(f *page.Facts, detailed bool) {
	if p := v.Closed; p != nil {
		rate := takenRate(p) + v.rateMarks()
		if spread := countSpread(p.Rate); spread != "" {
			rate += " (" + spread + ")"
		}
		showLog := p.Cell.Mode().Replicated() || p.Cell.Extra["path"] != ""
		if p.Cell.Driver == factor.Embedded && showLog {
			rate += fmt.Sprintf(", %.0f MB/s of log", p.LogRate/1e6)
		}
		f.Add("throughput", v.marked(rate)+" at full speed")
		if detailed {
			f.Add("limited by", limited(p))
		}
		if p.Grade != results.GradeNotSustained && (detailed || v.Open == nil) {
			f.Add("service time", v.whose()+v.percentiles(p, detailed)+" at full speed")
		}
		v.addNeighbour(f)
	}

	switch p := v.Open; {
	case p == nil:
	case p.Grade == results.GradeNotSustained:
		f.Add("latency", fmt.Sprintf("not sustained: took %s, %s without a response",
			takenRate(p), count(int(p.Unanswered), "message")))
	default:
		at := results.FormatRate(p.Offered)
		// Where the target fell behind, show both rates: "10 of 50 k msg/s".
		if p.Rate.Median < 0.99*p.Offered {
			at = takenRate(p)
		}
		f.Add("latency", v.percentiles(p, detailed)+" at "+at)
		if v.Closed == nil && v.spread() != "" {
			f.Add("", "spread of p99 "+v.spread())
		}
	}
}

// percentiles prints the latencies of a part in one line.
func (v *cellView) percentiles(p *results.CellSummary, detailed bool) string {
	text := fmt.Sprintf("p50 %s, p99 %s", usText(p.P50.Median), usText(p.P99.Median))
	if p == v.latencies() {
		text = fmt.Sprintf("p50 %s, p99 %s", v.latencyText(p50Latency), v.latencyText(p99Latency))
	}
	if detailed {
		text += fmt.Sprintf(", p99.9 %s, max %s", p999Text(p), usText(p.Max))
	}
	return text
}

// addCost adds the resources that the target used, and the figures of its replicas.
func (v *cellView) addCost(f *page.Facts) {
	s := v.any()
	f.Add("cost", fmt.Sprintf("%s of CPU, %s written, %s flushes for a million messages",
		optText(s.CPUSPerM, secondsText),
		optText(s.BytesPerM, results.FormatBytes),
		optText(s.FlushesPerM, results.FormatCount)))
	if s.TargetCPUSPerM != nil {
		f.Add("brokers", fmt.Sprintf("%s of CPU and %s system calls a message, %s of memory (%s without page cache)",
			medianText(s, "cpu"), medianText(s, "syscalls"), bytesText(s.TargetRSS), bytesText(s.TargetRSSAnon)))
	}
	if q := s.Replication; q != nil {
		f.Add("replicas", fmt.Sprintf("%d nodes; at most %s not synced and %s not copied; caught up %s after the end",
			q.Nodes, bytesText(q.UnflushedMaxBytes), bytesText(q.LagMaxBytes), results.FormatUS(q.CatchUpS*1e6)))
	}
}

// consumerFacts describes the consumers and the bucket of one part.
func (v *cellView) consumerFacts(s *results.CellSummary) []page.Fact {
	var f page.Facts
	if s.Bucket != nil {
		f.Add("bucket", bucketText(s.Bucket))
	}
	if s.E2EP50 > 0 {
		f.Add("consumed", fmt.Sprintf("%s, p50 %s and p99 %s after the due time",
			results.FormatRate(s.ConsumedPerS), usText(s.E2EP50), usText(s.E2EP99)))
	}
	if b := s.Backlog; b != nil {
		f.Add("backlog", backlogText(s))
		if b.P99DuringUS > 0 {
			f.Add("", fmt.Sprintf("p99 of the %sproducers %s before it, %s meanwhile", v.whose(), usText(b.P99BeforeUS), usText(b.P99DuringUS)))
		}
	}
	return f.Items
}

// bucketText describes the requests that a bucket has cost.
func bucketText(b *results.BucketSummary) string {
	text := "nothing uploaded"
	if b.PutsPerGiB > 0 {
		text = results.FormatSig3(b.PutsPerGiB) + " PUTs a GiB"
	}
	if b.FetchedPerByte >= 0.01 {
		text += ", " + results.FormatSig3(b.FetchedPerByte) + " bytes fetched for a byte of a body"
	}
	return text
}

// backlogText describes how long consumers took for the messages that had waited.
func backlogText(s *results.CellSummary) string {
	text := fmt.Sprintf("%s messages drained in %s, at %s per consumer group, ",
		results.FormatCount(float64(s.Backlog.Messages)),
		results.FormatUS(s.Backlog.DrainS*1e6),
		results.FormatRate(s.Backlog.ConsumedPerS))
	switch {
	case s.Backlog.AfterLoad:
		return text + "which took until no more was sent"
	case s.Part == results.PartOpen:
		return text + "while " + results.FormatRate(s.Offered) + " came"
	}
	return text + "while producers sent at full speed"
}

// limited names the bottleneck, and how near the rate came to the limit of the probe.
func limited(s *results.CellSummary) string {
	text := string(s.Bottleneck)
	if s.Why != "" {
		text += " (" + s.Why + ")"
	}
	if s.Limit != nil && !strings.Contains(s.Why, s.Limit.Label) {
		text += "; nearest limit of the machine: " + limitText(s)
	}
	return text
}
