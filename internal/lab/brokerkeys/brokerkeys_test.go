package brokerkeys

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/broker/core/conf"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

func cell(driver, flush, key, value string) results.Cell {
	return results.Cell{Driver: driver, Flush: flush, Repl: "none", Extra: map[string]string{factor.OfKey(key).Name: value}}
}

// Proves that a key changes its own options, and no others.
func TestApply(t *testing.T) {
	for line, want := range map[string]engine.Options{
		"flushIntervalCommitLog=10": {FlushInterval: 10 * time.Millisecond},
		"messageIndexEnable=false":  {IndexDisabled: true},
		"messageIndexEnable=true":   {},
		"memoryLimit=128MiB":        {MaxUnflushed: 10 << 20, MaxPending: 4 << 20, TailCache: 2 << 20, QueueCache: 4 << 20},
	} {
		key, value, _ := strings.Cut(line, "=")
		var o engine.Options
		require.NoError(t, Apply(cell("embedded", "async", key, value), &o))
		require.Equal(t, want, o, line)
	}
}

// Proves that a level which is the broker's default is the engine's too: Apply changes nothing for it.
func TestSameDefaults(t *testing.T) {
	c := conf.DefaultConfig()
	brokers := c.EngineOptions()
	own := engine.Options{Dir: brokers.Dir, Cluster: brokers.Cluster, Scrub: engine.ScrubOptions{Enabled: true}}
	brokers.EnsureDefaults()
	own.EnsureDefaults()
	for f, want := range reflect.ValueOf(brokers).Fields() {
		if f.IsExported() && want.Kind() != reflect.Func && !slices.Contains(unused, f.Name) {
			require.Equal(t, want.Interface(), reflect.ValueOf(own).FieldByIndex(f.Index).Interface(), f.Name)
		}
	}
}

// Proves that a key is accepted only where it has an effect.
func TestCheck(t *testing.T) {
	for line, want := range map[string]string{
		"embedded async flushIntervalCommitLog 500":  "",
		"embedded async scrubEnable false":           "",
		"embedded async memoryLimit 1G":              "",
		"wire async sendMessageThreadPoolNums 2":     "",
		"embedded async sendMessageThreadPoolNums 2": "no effect on the engine alone",
		"embedded async fileReservedTime 1":          "no effect on the engine alone",
		"embedded sync flushIntervalCommitLog 10":    "use --flush=async",
		"wire async raftHeartbeatTimeout 100":        "use --repl=raft",
		"wire async transientStorePoolEnable true":   "no effect in rmq",
		"wire sync flushDiskType ASYNC_FLUSH":        "use --flush",
		"wire sync inSyncReplicas 1":                 "use --repl",
		"wire sync listenPort 1":                     "sets it itself",
		"wire async flushIntervalComitLog 1":         "flushIntervalCommitLog",
		"wire async messageIndexEnable maybe":        "maybe",
	} {
		w := strings.Fields(line)
		err := Check(w[2], []results.Cell{cell(w[0], w[1], w[2], w[3])}, nil)
		if want == "" {
			require.NoError(t, err, line)
		} else {
			require.ErrorContains(t, err, want, line)
		}
	}
}
