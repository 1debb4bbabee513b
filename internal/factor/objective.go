package factor

import (
	"errors"
	"slices"
	"strings"
	"time"
)

// Objective parses a level of --objective.
func Objective(text string) (percentile string, limit time.Duration, err error) {
	percentile, bound, _ := strings.Cut(text, ":")
	limit, _ = time.ParseDuration(bound) // 0 is rejected too
	if limit <= 0 || !slices.Contains([]string{"p50", "p90", "p99", "p99.9", "p99.99", "max"}, percentile) {
		err = errors.New("is not an objective: use p50, p90, p99, p99.9, p99.99 or max and a latency, such as p99:10ms")
	}
	return percentile, limit, err
}

func parseObjective(text string) (string, error) {
	percentile, limit, err := Objective(text)
	return percentile + ":" + inASCII(limit), err
}

func applyObjective(c Levels, level string, given Given) {
	c["objective"] = level
	if !given("rate") {
		delete(c, "rate") // of a named load or a workload file
	}
}
