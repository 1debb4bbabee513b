package fault

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmq/internal/measure/results"
	"rmq/replication/modes"
)

// PopRun records the effect of one fault on a group of consumers that use gRPC.
type PopRun struct {
	Fault   string `json:"fault"`
	Build   string `json:"build"`
	Strikes int    `json:"strikes"`
	Sent    int    `json:"sent"` // messages that the broker acknowledged to their producer

	Lost  int `json:"lost"`  // sent, and never delivered
	Back  int `json:"back"`  // deliveries after the broker had confirmed the consumer's acknowledgement
	Early int `json:"early"` // deliveries of a message that was invisible, or that a living client held

	// Doubles counts deliveries of a message that a consumer had finished, and whose acknowledgement failed or came
	// too late.
	Doubles int `json:"doubles"`
	// Unanswered counts deliveries that the broker wrote down and no consumer got. Those messages came again.
	Unanswered int `json:"unanswered"`

	Waits []float64 `json:"waits_ms,omitempty"` // from each fault until the group went on
}

// PopKills has the [PopRun.Fault] of a killed leader in each replication mode.
var PopKills = map[string]string{
	modes.None:         "kill -9 of one broker, restart",
	modes.Async:        "kill -9 of an ASYNC_MASTER with a slave, restart",
	modes.Sync:         "kill -9 of a SYNC_MASTER, promotion of its slave",
	modes.Raft:         "kill -9 of the leader of a raft group",
	modes.SyncFailover: "kill -9 of a master with automatic failover",
}

const popFile = "pop.json"

// loadPop reads the runs in a directory of results.
func loadPop(dir string) (all []PopRun, err error) {
	text, err := os.ReadFile(filepath.Join(dir, popFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, popFile), err)
	}
	return all, nil
}

// SavePop replaces the run of the same fault in a directory of results. Calls must not overlap.
func SavePop(dir string, r *PopRun) error {
	all, err := loadPop(dir)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(old PopRun) bool { return old.Fault == r.Fault })
	all = append(all, *r)
	slices.SortFunc(all, func(a, b PopRun) int { return strings.Compare(a.Fault, b.Fault) })

	var lines []string
	for i := range all {
		line, err := json.Marshal(&all[i])
		if err != nil {
			return err
		}
		lines = append(lines, string(line))
	}
	text := "[\n" + strings.Join(lines, ",\n") + "\n]\n"
	return results.WriteFileAtomic(filepath.Join(dir, popFile), []byte(text))
}

// Red reports whether a guarantee was broken.
func (r *PopRun) Red() bool {
	return r.Lost+r.Back+r.Early > 0
}
