package sweep

import (
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// TopicResults is a sweep over topics, for a page that has other results too.
type TopicResults struct {
	Headline string
	Tables   string // Markdown
	Lines    []report.Line
	PerS     map[string]map[int]float64 // the median throughput, by row and number of topics
	Unranked map[string]map[int]bool    // the points whose throughput may be too low
}

// ReadTopics reads the points that rmqbench sweep topics has left in dir. Without any the result is zero.
func ReadTopics(dir string) TopicResults {
	o := topicsSweep.Defaults
	o.Out = dir
	o.Reps = 1
	for (topicRun{oursOrdinary, 1, o.Reps}).read(&o) != nil {
		o.Reps++
	}
	curves, about := readCurves(&o)
	if len(curves) == 0 {
		return TopicResults{}
	}

	perS := map[string]map[int]float64{}
	unranked := map[string]map[int]bool{}
	for _, c := range curves {
		unranked[c.id] = map[int]bool{}
		perS[c.id] = map[int]float64{}
		for topics, rounds := range c.at {
			perS[c.id][topics] = results.Median(throughput.all(rounds))
			unranked[c.id][topics] = c.runs[topics].Summarize().Cells[0].Unranked != ""
		}
	}
	tables, headline := curveTables(&o, curves, about)
	return TopicResults{Headline: headline, Tables: string(markdown(tables)), Lines: rateLines(curves), PerS: perS, Unranked: unranked}
}
