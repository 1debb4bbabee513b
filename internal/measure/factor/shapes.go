package factor

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"rmq/internal/measure/shape"
)

// Replay is the factor whose levels are traces. A cell names one by its ID, and has its speed as the rate, such as 5x.
const Replay = "replay"

const (
	// MaxSizeBytes is the largest body.
	MaxSizeBytes = 4 << 20
	// MaxTraceProducers bounds the connections of a replay. Further producers of the trace share them.
	MaxTraceProducers = 1024
)

// Shapes returns those of a cell, in the order in which they apply. It leaves out levels that do not parse.
func Shapes(level func(name string) string) (all []shape.Shape) {
	for _, f := range Table {
		if f.Shape == nil || level(f.Name) == "" {
			continue
		}
		if s, err := f.Shape(level(f.Name)); s != nil && err == nil {
			all = append(all, s)
		}
	}
	return all
}

// Outline describes the load of a cell.
func Outline(level func(name string) string) (o shape.Outline) {
	for _, s := range Shapes(level) {
		s.Describe(&o)
	}
	return o
}

// compound makes a shape of every level that is more than one number.
func compound[S shape.Shape](parse func(string) (S, error)) func(string) (shape.Shape, error) {
	return func(level string) (shape.Shape, error) {
		if !shape.IsCompound(level) {
			return nil, nil
		}
		return parse(level)
	}
}

func parseSizes(text string) (string, error) {
	if !shape.IsCompound(text) {
		return sizeFrom(0)(text)
	}
	mix, err := shape.ParseSizes(text)
	return formatSizes(mix), err
}

func formatSizes(mix shape.Sizes) string {
	var parts []string
	for _, r := range mix {
		part := FormatSize(int64(r.Low))
		if r.High > r.Low {
			part += ".." + FormatSize(int64(r.High))
		}
		if len(mix) > 1 {
			part += ":" + strconv.FormatFloat(r.Weight, 'f', -1, 64)
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, "+")
}

func traceShape(level string) (shape.Shape, error) { return shape.FindTrace(level) }

func parseTrace(text string) (string, error) {
	t, err := shape.FindTrace(text)
	switch {
	case err != nil:
		return "", fmt.Errorf("cannot be read: %w", err)
	case t.MaxSize > MaxSizeBytes:
		return "", fmt.Errorf("has a body of %d bytes, above %s: remove such rows", t.MaxSize, FormatSize(MaxSizeBytes))
	case t.Queues > MaxQueues:
		return "", fmt.Errorf("has queue %d: number the queues of each topic from 0 to %d", t.Queues-1, MaxQueues-1)
	case t.Topics > MaxTopics:
		return "", fmt.Errorf("has %d topics, above %d: trace a shorter time", t.Topics, MaxTopics)
	}
	return t.ID(), nil
}

func applyTrace(c Levels, id string, given Given) {
	t, _ := shape.FindTrace(id) // parseTrace has found it
	c[Replay] = id
	c["topics"] = strconv.Itoa(t.Topics)
	c["queues"] = strconv.Itoa(t.Queues)
	c["producers"] = strconv.Itoa(min(t.Producers, MaxTraceProducers))
	c["size"] = formatSizes(shape.Sizes{{Low: t.MinSize, High: t.MaxSize}})
	if !given("objective") {
		c["rate"] = "1x"
	}
}

// Speed returns the speed in a rate such as 5x; 0 for any other rate.
func Speed(rate string) float64 {
	number, ok := strings.CutSuffix(rate, "x")
	if speed, _ := strconv.ParseFloat(number, 64); ok && speed >= 0.001 && speed <= 1e6 { // an error is out of range too
		return speed
	}
	return 0
}

func parseSpeed(text string) (string, error) {
	speed := Speed(strings.TrimSuffix(text, "x") + "x")
	if speed == 0 {
		return "", errors.New("is not a speed: use 0.001 to 1000000, such as 5 for five times as fast")
	}
	return strconv.FormatFloat(speed, 'f', -1, 64), nil
}

func speedOf(level func(name string) string) string {
	if level(Replay) == "" {
		return ""
	}
	return strings.TrimSuffix(level("rate"), "x")
}

func rateLabel(level string) string {
	switch {
	case level == "":
		return "rate max, then 50 %"
	case Speed(level) > 0:
		return "speed " + level
	}
	return "rate " + level
}
