package shape

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"
)

// Stages is a rate that changes with time, and begins again after its last stage.
type Stages []Stage

// Stage is a rate that moves linearly.
type Stage struct {
	From, To float64       // msg/s
	Length   time.Duration // 0 in a lone stage: the whole measurement
}

// ParsePerS reads a rate such as 500, 60k or 1.5M, from 0 to 100M.
func ParsePerS(text string) (perS float64, ok bool) {
	unit := 1.0
	if number, ok := strings.CutSuffix(text, "k"); ok {
		text, unit = number, 1e3
	} else if number, ok := strings.CutSuffix(text, "M"); ok {
		text, unit = number, 1e6
	}
	perS, err := strconv.ParseFloat(text, 64)
	perS *= unit
	return perS, err == nil && perS >= 0 && perS <= 100e6
}

// ParseStages reads "1k..20k" or "1k:4s+20k:1s". The error continues a sentence about the text.
func ParseStages(text string) (all Stages, _ error) {
	for part := range strings.SplitSeq(text, "+") {
		rates, length, timed := strings.Cut(part, ":")
		fromText, toText := ends(rates)
		from, fromOK := ParsePerS(fromText)
		to, toOK := ParsePerS(toText)
		if !fromOK || !toOK {
			return nil, errors.New("is no ramp or burst: use messages per second, such as 1k..20k or 1k:4s+20k:1s")
		}
		s := Stage{From: from, To: to}
		if timed || part != text {
			s.Length, _ = time.ParseDuration(length) // 0 is rejected too
			if s.Length < time.Millisecond || s.Length > 24*time.Hour {
				return nil, errors.New("needs a time of 1ms to 24h for each stage: use stages such as 1k:4s+20k:1s")
			}
		}
		all = append(all, s)
	}
	if all.PerS() < 1 {
		return nil, errors.New("has a mean below 1 msg/s: raise a rate")
	}
	return all, nil
}

func (s Stage) messages() float64 { return (s.From + s.To) / 2 * s.Length.Seconds() }

// timeOf returns the time in which a stage sends n messages: the root of From·t + slope·t²/2 = n, in the form that also
// holds without a slope.
func (s Stage) timeOf(n float64) time.Duration {
	if n <= 0 {
		return 0
	}
	slope := (s.To - s.From) / s.Length.Seconds()
	reached := math.Sqrt(max(0, s.From*s.From+2*slope*n))
	return min(time.Duration(2e9*n/(s.From+reached)), s.Length)
}

// lasting gives a stage without a length that of the measurement.
func (s Stages) lasting(d time.Duration) Stages {
	if s[0].Length > 0 {
		return s
	}
	return Stages{{From: s[0].From, To: s[0].To, Length: d}}
}

// PerS returns the mean rate.
func (s Stages) PerS() float64 {
	var messages, seconds float64
	for _, stage := range s.lasting(time.Second) {
		messages += stage.messages()
		seconds += stage.Length.Seconds()
	}
	return messages / seconds
}

// Describe implements [Shape].
func (s Stages) Describe(o *Outline) {
	o.PerS = s.PerS()
	for _, stage := range s {
		o.Cycle += stage.Length
	}
}

// Apply implements [Shape].
func (s Stages) Apply(from Source, p Part) (Source, error) {
	if p.PerS == 0 {
		return from, nil
	}
	warm := min(s[0].From, s.PerS()) // a burst as long as the warm-up would leave a backlog
	return &staged{
		Source:  from,
		stages:  s.lasting(p.Duration),
		perS:    s.PerS(),
		current: Stage{From: warm, To: warm, Length: p.Warmup},
	}, nil
}

// staged stretches the time of a schedule at the mean rate. So a Poisson schedule stays one, and the shares of several
// workers or hosts add up.
type staged struct {
	Source
	stages Stages
	perS   float64

	current Stage
	begun   int           // stages so far, without the warm-up
	start   time.Duration // of current
	before  float64       // messages before current
}

func (s *staged) Next(m *Message) error {
	err := s.Source.Next(m)
	// The time was rounded down, which would move the first message after a pause to before it.
	n := (m.At + 1).Seconds() * s.perS
	for n >= s.before+s.current.messages() {
		s.before += s.current.messages()
		s.start += s.current.Length
		s.current = s.stages[s.begun%len(s.stages)]
		s.begun++
	}
	m.At = s.start + s.current.timeOf(n-s.before)
	return err
}
