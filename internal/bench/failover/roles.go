package failover

import (
	"bufio"
	"errors"
	"io/fs"
	"os"
	"strings"
	"time"

	"rmq/internal/lab/cluster"
)

// roleTimes are two moments after an event; zero where there was none.
type roleTimes struct {
	noticed time.Time // a surviving node saw that its leader is gone
	led     time.Time // a node became leader, possibly the same one
}

// roles searches the brokers' logs for the role changes after an event that hit struck at the given time.
func roles(nodes []*cluster.Node, struck *cluster.Node, at time.Time) (r roleTimes, err error) {
	for _, n := range nodes {
		f, err := os.Open(n.Log)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return r, err
		}
		lines := bufio.NewScanner(f)
		for lines.Scan() {
			r.take(lines.Text(), n == struck, at)
		}
		if err := errors.Join(lines.Err(), f.Close()); err != nil {
			return r, err
		}
	}
	return r, nil
}

// take parses one line of a log: "time=… level=INFO msg=role mode=raft role=leader …".
// It ignores lines older than at. struck is true for the log of the node that the event hit.
func (r *roleTimes) take(line string, struck bool, at time.Time) {
	stamp, rest, _ := strings.Cut(line, " ")
	_, rest, ok := strings.Cut(rest, " msg=role ")
	if !ok {
		return
	}

	// The log has only milliseconds, so compare at that precision.
	when, err := time.Parse("time=2006-01-02T15:04:05.000Z07:00", stamp)
	if err != nil || when.Before(at.Truncate(time.Millisecond)) {
		return
	}

	first := func(t *time.Time) {
		if t.IsZero() || when.Before(*t) {
			*t = when
		}
	}
	switch {
	case strings.Contains(rest, " role=leader "):
		first(&r.led)
	case strings.Contains(rest, ` leader="" `) && !struck:
		first(&r.noticed)
	}
}
