package factor

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// Goal is a level of --objective: a limit for a percentile of a latency.
type Goal struct {
	Percentile float64 // 100 is the maximum
	EndToEnd   bool    // the latency ends at the consumer, not with the acknowledgement
	Limit      time.Duration
}

const endToEnd = "e2e-"

// LimitUS returns the limit in µs.
func (g Goal) LimitUS() float64 { return float64(g.Limit) / 1e3 }

// Name returns the percentile as the flag has it: "p95", "e2e-max".
func (g Goal) Name() string {
	name := "p" + strconv.FormatFloat(g.Percentile, 'f', -1, 64)
	if g.Percentile == 100 {
		name = "max"
	}
	if g.EndToEnd {
		return endToEnd + name
	}
	return name
}

// Objective parses a level of --objective.
func Objective(text string) (g Goal, err error) {
	name, bound, _ := strings.Cut(text, ":")
	name, g.EndToEnd = strings.CutPrefix(name, endToEnd)
	// A number that does not parse is 0, which is rejected too.
	g.Limit, _ = time.ParseDuration(bound)
	if number, ok := strings.CutPrefix(name, "p"); ok {
		g.Percentile, _ = strconv.ParseFloat(number, 64)
	} else if name == "max" {
		g.Percentile = 100
	}
	if valid := g.Limit > 0 && g.Percentile > 0 && g.Percentile <= 100; !valid {
		err = errors.New("is not an objective: use a percentile up to p100 or max and a latency, " +
			"such as p99.9:10ms, or e2e-p95:20ms to the consumer")
	}
	return g, err
}

func parseObjective(text string) (string, error) {
	g, err := Objective(text)
	return g.Name() + ":" + inASCII(g.Limit), err
}

func objectiveLabel(level string) string {
	if rest, ok := strings.CutPrefix(level, endToEnd); ok {
		return strings.Replace(rest, ":", " to the consumer within ", 1)
	}
	return strings.Replace(level, ":", " within ", 1)
}

func applyObjective(c Levels, level string, given Given) {
	c["objective"] = level
	if !given("rate") {
		delete(c, "rate") // of a named load or a workload file
	}
	if strings.HasPrefix(level, endToEnd) && c["consumers"] == "0" && !given("consumers") {
		c["consumers"] = "1"
	}
}
