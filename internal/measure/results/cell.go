package results

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/shape"
	"rmq/replication/modes"
)

// Part names one of the two halves of a cell. They are reported apart: latencies of
// a closed loop hide stalls, and the maximum of an open loop is only the rate that was offered.
type Part string

// The parts of a cell.
const (
	PartClosed Part = "closed" // a fixed number of outstanding messages: the maximum rate
	PartOpen   Part = "open"   // messages fall due on a schedule that does not wait for answers: latencies
)

// Cell is one combination of factor levels. All fields are factors: two runs of equal cells may
// be compared, and where a field differs it is printed first.
type Cell struct {
	Driver    string            `json:"driver"`            // embedded, null, wire, null-server
	Flush     string            `json:"flush"`             // async, sync
	Repl      string            `json:"repl"`              // a name in package modes
	Write     string            `json:"write"`             // pwrite, mmap
	Topics    int               `json:"topics"`            // number of topics
	Queues    int               `json:"queues"`            // queues per topic
	SizeBytes int               `json:"size_bytes"`        // message body; the mean of Sizes
	Sizes     string            `json:"sizes,omitempty"`   // where they vary: "100B:9+4KiB..64KiB:1"
	Producers int               `json:"producers"`         // concurrent senders
	Window    int               `json:"window"`            // outstanding messages per sender
	Rate      string            `json:"rate"`              // as asked: "" (maximum, then RateEqual), "max", "50%", "60000", "1k..9k", "5x"
	Arrival   string            `json:"arrival,omitempty"` // of the open part: uniform, poisson
	Keys      string            `json:"keys,omitempty"`    // topic choice: uniform, zipf:0.99, rr
	Entropy   float64           `json:"entropy,omitempty"` // of the body, 0 to 1
	Consumers int               `json:"consumers,omitempty"`
	Extra     map[string]string `json:"extra,omitempty"` // factors that have no field of their own

	// InProcess is no factor. It marks a user's driver that shared a run with a log in process.
	InProcess bool `json:"in_process,omitempty"`
}

// Mode returns the replication mode of the cell. It is not [modes.Mode.Known] if the registry lacks it.
func (c Cell) Mode() modes.Mode {
	return modes.Named(c.Repl)
}

// Stores reports whether the driver keeps messages: what it acknowledges can be read back.
func (c Cell) Stores() bool {
	return !factor.Discards.Of(c.Driver)
}

// Networked reports whether messages go over a network, if only that of one machine.
func (c Cell) Networked() bool {
	return !factor.InProcess.Of(c.Driver) && !c.InProcess
}

// Factor is one factor of a cell with its level as text, units included.
type Factor struct {
	Name  string
	Level string
}

// Factors lists every factor in a fixed order.
func (c Cell) Factors() []Factor {
	f := []Factor{
		{"driver", c.Driver},
		{"flush", c.Flush},
		{"repl", c.Repl},
		{"write", c.Write},
		{"topics", strconv.Itoa(c.Topics)},
		{"queues", strconv.Itoa(c.Queues)},
		{"size", c.size()},
		{"producers", strconv.Itoa(c.Producers)},
		{"window", strconv.Itoa(c.Window)},
		{"rate", c.Rate},
		{"arrival", c.Arrival},
		{"keys", c.Keys},
		{"entropy", trimFloat(c.Entropy)},
		{"consumers", strconv.Itoa(c.Consumers)},
	}
	for _, n := range slices.Sorted(maps.Keys(c.Extra)) {
		f = append(f, Factor{n, c.Extra[n]})
	}
	return f
}

func (c Cell) size() string { return cmp.Or(c.Sizes, factor.FormatSize(int64(c.SizeBytes))) }

// unsafeInName matches the characters that ID replaces with an underscore.
var unsafeInName = regexp.MustCompile(`[^A-Za-z0-9._=-]+`)

// ID names the cell's directory, and the cell itself wherever one line must do. It is short and safe in a path. Two IDs
// are equal exactly when the factors are, as long as levels differ in letters and digits.
func (c Cell) ID() string {
	parts := []string{
		c.Flush,
		c.Repl,
		c.Write,
		"t" + strconv.Itoa(c.Topics),
		"q" + strconv.Itoa(c.Queues),
		c.size(),
		"p" + strconv.Itoa(c.Producers),
		"w" + strconv.Itoa(c.Window),
		c.Driver,
	}

	if c.Rate != "" {
		parts = append(parts, "r"+strings.ReplaceAll(c.Rate, "%", "pct"))
	}
	if c.Arrival != "" && c.Arrival != "uniform" {
		parts = append(parts, c.Arrival)
	}
	if c.Keys != "" && c.Keys != "uniform" {
		parts = append(parts, "k"+c.Keys)
	}
	if c.Entropy != 0 {
		parts = append(parts, "e"+trimFloat(c.Entropy))
	}
	if c.Consumers != 0 {
		parts = append(parts, "c"+strconv.Itoa(c.Consumers))
	}

	// The first 14 are the fields of Cell, handled above; Extra follows.
	free := c.Sizes != "" || shape.IsCompound(c.Rate)
	for _, f := range c.Factors()[14:] {
		free = free || factor.Named(f.Name).Free
		parts = append(parts, f.Name+"="+f.Level)
	}

	text := strings.Join(parts, "-")
	id := unsafeInName.ReplaceAllString(text, "_")
	const longest = 160 // the name of a store adds the run's to it, and has at most 255 bytes
	if free && (id != text || len(id) > longest) {
		return fmt.Sprintf("%.*s-%08x", longest, id, crc32.ChecksumIEEE([]byte(text)))
	}
	return id
}

// ParseSize reads what [FormatSize] prints, and other ways to write a size.
func ParseSize(s string) (int64, error) {
	n, err := config.ParseSize(s)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%q is not a size", s)
	}
	return n, nil
}

// trimFloat prints v with as few digits as represent it exactly, and without an exponent.
func trimFloat(v float64) string {
	return strconv.FormatFloat(v, 'f', -1, 64)
}
