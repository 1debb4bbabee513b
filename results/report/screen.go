package report

import (
	"fmt"
	"strings"

	"rmq/internal/factor"
	"rmq/internal/page"
	"rmq/results"
)

// screen returns the headline of a run with a single cell, for a terminal.
func (v *cellView) screen() *page.Block {
	c := v.Cell
	setting := fmt.Sprintf("%s, %s, %s, %s, %s bodies, %s × window %d",
		phrase("flush", c.Flush),
		phrase("repl", c.Repl),
		phrase("write", c.Write),
		phrase("topics", fmt.Sprint(c.Topics)),
		c.Level("size"),
		phrase("producers", fmt.Sprint(c.Producers)),
		c.Window)

	var more []string
	for _, f := range c.Factors() {
		if c.Extra[f.Name] != "" || f.Name == "consumers" && c.Consumers > 0 {
			more = append(more, phrase(f.Name, f.Level))
		}
	}

	figures := &page.Facts{Width: 12}
	v.addSpeed(figures)
	v.addCost(figures)
	return page.Group("", page.Plain(setting), page.Plain(strings.Join(more, ", ")), page.Group("", figures))
}

// addSpeed adds the rate and the latencies.
func (v *cellView) addSpeed(f *page.Facts) {
	if p := v.Closed; p != nil {
		rate := takenRate(p)
		if spread := countSpread(p.Rate); spread != "" {
			rate += " (" + spread + ")"
		}
		showLog := p.Cell.Mode().Replicated() || p.Cell.Extra["path"] != ""
		if p.Cell.Driver == factor.Embedded && showLog {
			rate += fmt.Sprintf(", %.0f MB/s of log", p.LogRate/1e6)
		}
		f.Add("throughput", fmt.Sprintf("%s at full speed, %d in flight", v.marked(rate), p.InFly))
		f.Add("", limited(p))
		if p.Grade != results.GradeNotSustained {
			f.Add("service time", v.whose()+percentiles(p))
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
		f.Add("latency", percentiles(p))
		if v.Closed == nil && v.spread() != "" {
			at += "; spread of p99 " + v.spread()
		}
		f.Add("", "from the due time, at "+at)
	}
}

// percentiles prints the latencies of a part in one line.
func percentiles(p *results.CellSummary) string {
	return fmt.Sprintf("p50 %s, p99 %s, p99.9 %s, max %s",
		usText(p.P50.Median), usText(p.P99.Median), p999Text(p), usText(p.Max))
}

// addCost adds the resources that the target used, and the figures of its replicas and consumers.
func (v *cellView) addCost(f *page.Facts) {
	s := v.any()
	f.Add("cost", fmt.Sprintf("%s of CPU, %s written, %s flushes for a million messages",
		optText(s.CPUSPerM, secondsText),
		optText(s.BytesPerM, results.FormatBytes),
		optText(s.FlushesPerM, results.FormatCount)))
	if s.TargetCPUSPerM != nil {
		f.Add("brokers", fmt.Sprintf("%s of CPU and %s calls a message, %s of memory (%s without page cache)",
			medianText(s, "cpu"), medianText(s, "syscalls"), bytesText(s.TargetRSS), bytesText(s.TargetRSSAnon)))
	}
	if q := s.Replication; q != nil {
		f.Add("replicas", fmt.Sprintf("%d nodes; at most %s not synced and %s not copied; caught up %s after the end",
			q.Nodes, bytesText(q.UnflushedMaxBytes), bytesText(q.LagMaxBytes), results.FormatUS(q.CatchUpS*1e6)))
	}
	for _, p := range v.parts() {
		if p == s || p.Backlog != nil {
			f.Items = append(f.Items, v.consumerFacts(p)...)
		}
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
	text := "limited by: " + string(s.Bottleneck)
	if s.Why != "" {
		text += " (" + s.Why + ")"
	}
	if s.Limit != nil && !strings.Contains(s.Why, s.Limit.Label) {
		text += "; " + limitText(s)
	}
	return text
}
