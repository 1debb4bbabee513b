// Package scratch has the parts of a broker for development and tests, which mqbroker --dev and package rmqtest share.
package scratch

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/base/freeport"
	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/broker"
)

const loopback = "127.0.0.1"

// Settings returns the keys of a small broker with its store in dir. It and its name server get free ports of loopback.
func Settings(ctx context.Context, dir string, from config.Origin) ([]config.Setting, error) {
	first, err := freeport.Take(ctx, 6)
	if err != nil {
		return nil, err
	}
	port := func(i int) string {
		return strconv.Itoa(first + i)
	}
	var all []config.Setting
	for _, s := range [][2]string{
		{"brokerName", "broker-a"},
		{"bindAddress", loopback},
		{"brokerIP1", loopback},
		{"namesrvAddr", loopback + ":" + port(1)},
		{"listenPort", port(2)}, // the broker also takes ports 0 and 3
		{"grpcServerPort", port(4)},
		{"httpAddress", loopback},
		{"httpPort", port(5)},
		{"storePathRootDir", dir},
		{"flushDiskType", "ASYNC_FLUSH"},
		{"mappedFileSizeCommitLog", "32M"},
		{"maxHashSlotNum", "50000"},
		{"maxIndexNum", "200000"},
		{"enablePropertyFilter", "true"},
	} {
		all = append(all, config.Setting{Key: s[0], Value: s[1], From: from})
	}
	return all, nil
}

const dirPrefix = "rmq-dev-"

// NewDir returns the name of a temporary directory that does not exist yet. It removes those of killed brokers.
func NewDir() string {
	entries, _ := os.ReadDir(os.TempDir()) // opening the store reports what is wrong with it
	for _, e := range entries {
		if !e.IsDir() || !strings.HasPrefix(e.Name(), dirPrefix) {
			continue
		}
		dir := filepath.Join(os.TempDir(), e.Name())
		lock := filepath.Join(dir, "lock")
		// A broker that is starting has made the file a moment before it locks it.
		if info, err := os.Stat(lock); err == nil && time.Since(info.ModTime()) > time.Minute {
			if _, held := vfs.LockHolder(lock); !held {
				_ = host.RemoveAll(dir) // only space is at stake
			}
		}
	}
	return filepath.Join(os.TempDir(), dirPrefix+rand.Text())
}

// AwaitRoutes returns once the name server has the broker, so that the first request of a client succeeds.
func AwaitRoutes(ctx context.Context, b *broker.Broker) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		if known, _ := b.NameServers(); known > 0 {
			return nil
		}
		if !run.Sleep(ctx, time.Millisecond, nil) {
			return fmt.Errorf("the broker is not registered: %s", strings.Join(b.Ready(), "; "))
		}
	}
}

// Topics creates a topic when a client first asks for its route. Without it a consumer that starts before the first send
// would wait for its next refresh of routes, up to 30 s. Safe for concurrent use.
type Topics struct {
	broker atomic.Pointer[broker.Broker]
}

// At names the broker that gets the topics, once it has started.
func (t *Topics) At(b *broker.Broker) { t.broker.Store(b) }

// Create implements namesrv.Options.Missing.
func (t *Topics) Create(topic string) {
	// Brokers make their own topics, and those of consumer groups, with other settings.
	isOwn := strings.Contains(topic, "%") || strings.HasPrefix(strings.ToLower(topic), "rmq_sys_")
	if b := t.broker.Load(); b != nil && !isOwn {
		const template, queues = "TBW102", 4
		// After an error the client learns that there is no such topic, and a send learns why.
		_, _ = b.Metadata().Topics.CreateOnSend(context.Background(), topic, template, queues, false)
	}
}
