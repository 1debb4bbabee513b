package evidence

import (
	"log/slog"
	"sync/atomic"
)

// Act is a kind of step after which data is no longer delivered.
// docs/reference/corruption.md lists the evidence that each needs.
type Act uint8

// The final acts, with the unit in which each is counted.
const (
	Fill          Act = iota // bytes of the log that fillers replace
	Truncate                 // bytes removed from the end of the log
	DeleteSegment            // segments
	DeleteTopic              // topics
	ExpireMessage            // messages beyond the retention of their topic
	ExpireObject             // pages and objects that leave the manifest of the bucket
	DeleteObject             // objects
	GiveUpObject             // objects
	SkipRecord               // records that a reader passes over
	MoveOffset               // messages by which the broker moves a consumer group
	DropWaiting              // timed, delayed, half and popped messages
	LeaveOut                 // records, or bad sectors, that a copy of the store lacks

	// Acts is the number of acts, so that a loop can range over them.
	Acts
)

var actNames = [Acts]string{
	Fill:          "fill",
	Truncate:      "truncate",
	DeleteSegment: "delete_segment",
	DeleteTopic:   "delete_topic",
	ExpireMessage: "expire_message",
	ExpireObject:  "expire_object",
	DeleteObject:  "delete_object",
	GiveUpObject:  "give_up_object",
	SkipRecord:    "skip_record",
	MoveOffset:    "move_offset",
	DropWaiting:   "drop_waiting",
	LeaveOut:      "leave_out",
}

// String returns the name of a in log lines and metrics.
func (a Act) String() string { return actNames[a] }

// Record counts n units of a, if log descends from [Counting]. It returns the logger for the line that gives the
// reason, with the fields act and count.
func (a Act) Record(log *slog.Logger, n int64) *slog.Logger {
	if c, ok := log.Handler().(counter); ok {
		c.totals[a].Add(n)
	}
	return log.With("act", a.String(), "count", n)
}

// Total returns the units of a that were recorded on all loggers that share their [Counting] ancestor with log.
func (a Act) Total(log *slog.Logger) int64 {
	if c, ok := log.Handler().(counter); ok {
		return c.totals[a].Load()
	}
	return 0
}

// Counting returns a logger like log that counts final acts, whatever its level. The counts travel with the logger
// because every part of a broker has it already, plugged-in replication modes included.
func Counting(log *slog.Logger) *slog.Logger {
	return slog.New(counter{log.Handler(), new([Acts]atomic.Int64)})
}

type counter struct {
	slog.Handler
	totals *[Acts]atomic.Int64
}

func (c counter) WithAttrs(attrs []slog.Attr) slog.Handler {
	return counter{c.Handler.WithAttrs(attrs), c.totals}
}

func (c counter) WithGroup(name string) slog.Handler {
	return counter{c.Handler.WithGroup(name), c.totals}
}
