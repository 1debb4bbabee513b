package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"rmq/internal/measure/page"
	"rmq/internal/measure/results"
)

// usableShare is the part of a disk that messages may fill. Beyond it a broker of rmq or Apache deletes them early.
const usableShare = 0.75

// KeepFor makes the report size the disks that hold the messages of d.
func (r *Renderer) KeepFor(d time.Duration) { r.keepFor = d }

// billBlock shows what the messages of each cell have cost. A short report has it only if that was asked, or beside other systems.
func (r *Renderer) billBlock(detailed bool) *page.Block {
	b := &page.Block{ID: "bill", Title: "The bill"}
	killed := r.run.Manifest.Config["kill"] == "true"
	if !detailed && !killed && r.keepFor == 0 && !r.comparesSystems() {
		return b
	}
	disk := &page.Table{}
	nodes := &page.Table{}
	for _, v := range r.ran() {
		s := v.latencies() // at a given rate, clients batch as they would in use
		if !v.Cell.FixedRate() {
			s = v.any()
		}
		if row := billRow(disk, v, s, "stored", results.MetricStored, "written", results.MetricWritten, "read", results.MetricRead,
			"a message", results.MetricNodeStored); row != nil && r.keepFor > 0 {
			row.Right("disk", r.diskText(v, s))
		}
		cpu, memory := s.NodeCosts()
		row := billRow(nodes, v, s, "restart", results.MetricRestart, "replayed", results.MetricReplayed)
		if len(cpu) > 0 {
			if row == nil {
				row = nodes.Row()
				row.Left("setting", v.Name)
			}
			row.Right("CPU a message", eachNode(cpu, usText))
			row.Right("memory", eachNode(memory, results.FormatBytes))
		}
	}
	if disk.Rows > 0 {
		b.Add(page.Aside("Bytes on all disks for each byte of body, and the space on each node:"), disk, page.Aside(r.sizingNote()))
	}
	if nodes.Rows > 0 {
		b.Add(page.Aside("Each node, the busiest first; memory is without the page cache:"), nodes)
	}
	return b
}

// billRow adds a row with the metrics that a part has, given as pairs of a head and a name. It returns nil if it has none.
func billRow(t *page.Table, v *cellView, s *results.CellSummary, columns ...string) (row *page.Row) {
	for pair := range slices.Chunk(columns, 2) {
		m := metricNamed(pair[1])
		if e := s.Estimate(m); e.N > 0 {
			if row == nil {
				row = t.Row()
				row.Left("setting", v.Name)
			}
			text := m.Format(e.Median)
			if m.Unit == "" {
				text = ratioText(e.Median)
			}
			row.Right(pair[0], text)
		}
	}
	return row
}

func eachNode(values []float64, format func(float64) string) string {
	var texts []string
	for _, v := range values {
		texts = append(texts, format(v))
	}
	return strings.Join(texts, ", ")
}

// diskText returns the disk that each node of a cell needs to keep its load.
func (r *Renderer) diskText(v *cellView, s *results.CellSummary) string {
	perMessage := s.Estimate(metricNamed(results.MetricNodeStored))
	if perMessage.N == 0 {
		return noFigure
	}
	rate := s.Acked.Median
	if v.Cell.FixedRate() {
		rate = s.Offered
	}
	const terabyte = 1e12 // disks are sold in these
	bytes := perMessage.Median * rate * r.keepFor.Seconds() / usableShare
	if bytes < terabyte {
		return results.FormatSig3(bytes/1e9) + " GB"
	}
	return results.FormatSig3(bytes/terabyte) + " TB"
}

func (r *Renderer) sizingNote() string {
	if r.keepFor == 0 {
		return ""
	}
	return fmt.Sprintf("That disk keeps the mean rate of the load for %s h, and is then %s full.",
		results.FormatSig3(r.keepFor.Hours()), results.FormatPercent(usableShare))
}
