package broker

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/broker/core/tables"
	"rmq/internal/disk/format"
	"rmq/internal/replica/ha"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// startWithBacklog returns a broker that has n messages of 100 KiB in topic T, none of them in its tail cache.
func startWithBacklog(t *testing.T, n int, more ...string) (*peer, *engine.Store) {
	dir := t.TempDir()
	p := connect(t, startBroker(t, Options{Settings: settings(t, dir, more...)}))
	for range n {
		p.send("T", 0, strings.Repeat("m", 100<<10))
	}
	require.NoError(t, stopBroker(p.b))
	p = connect(t, startBroker(t, Options{Settings: settings(t, dir, more...)}))
	return p, p.b.store.Backend.(*ha.Service).Store
}

// Proves that responses which wait for a slow client, in its socket or in the broker, keep their verified bytes when
// the log is overwritten, and keep no deleted segment open.
func TestSlowClientBesideRepair(t *testing.T) {
	for _, mode := range []string{"mmap", "pread"} {
		t.Run(mode, func(t *testing.T) {
			const pulls = 6
			// Metadata pins its segment until the log has grown by another one.
			p, store := startWithBacklog(t, 85, "readMode="+mode)
			segment := filepath.Join(store.Options().CommitLogDir, format.FileName(0))
			file, err := os.Stat(segment)
			require.NoError(t, err)
			require.True(t, isOpen(t, file))

			conn, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(p.b.env.Conf().ListenPort)))
			require.NoError(t, err)
			defer conn.Close()
			require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
			for i := range int64(pulls) {
				_, err = conn.Write(codec.AppendCommand(nil, pullRequest("G", "T", 0, 0, "*", 0)))
				require.NoError(t, err)
				require.Eventually(t, func() bool {
					s := p.b.mux.Server.Stats()
					return s.BytesOut+s.Unsent > (i+1)*1000<<10
				}, time.Minute, time.Millisecond)
			}
			require.Equal(t, mode == "mmap", store.Stats().MappedBytes > 0)

			entries, err := store.Entries("T", 0, 0, 10)
			require.NoError(t, err)
			for _, e := range entries {
				require.NoError(t, store.Mend(e.Offset+1000, []byte("changed")))
			}
			require.NoError(t, os.Chtimes(segment, time.Time{}, time.Now().AddDate(-1, 0, 0)))
			require.Eventually(t, func() bool {
				store.DeleteExpired()
				return !isOpen(t, file)
			}, time.Minute, time.Millisecond, "the segment is still open")

			for range pulls {
				var size uint32
				require.NoError(t, binary.Read(conn, binary.BigEndian, &size))
				frame := make([]byte, size)
				_, err = io.ReadFull(conn, frame)
				require.NoError(t, err)
				require.Equal(t, 10, bytes.Count(frame, bytes.Repeat([]byte("m"), 100<<10)))
			}
		})
	}
}

// hookedLog calls before at the start of each save.
type hookedLog struct {
	tables.MetaLog
	before func()
}

func (l hookedLog) Save(name string, b []byte) error {
	l.before()
	return l.MetaLog.Save(name, b)
}

// Proves that a pop borrows its records, and that a repair while it saves its state costs no delivery.
func TestPopBesideRepair(t *testing.T) {
	p, store := startWithBacklog(t, 3)
	entries, err := store.Entries("T", 0, 0, 1)
	require.NoError(t, err)
	saver := &p.b.receive.Pops.Saver
	saver.Mu.Lock()
	saver.Log = hookedLog{saver.Log, sync.OnceFunc(func() { _ = store.Mend(entries[0].Offset+1000, []byte("m")) })}
	saver.Mu.Unlock()

	p.require(p.call(popRequest("g", "T", time.Minute, 0)), protocol.ResponseSystemBusy)
	got := p.pop(popRequest("g", "T", time.Minute, time.Minute))
	require.Len(t, got, 3)
	require.Zero(t, got[0].times)
}

// isOpen reports whether this process has a descriptor of a file.
func isOpen(t *testing.T, file os.FileInfo) bool {
	all, err := filepath.Glob("/dev/fd/*")
	require.NoError(t, err)
	return slices.ContainsFunc(all, func(name string) bool {
		open, err := os.Stat(name)
		return err == nil && os.SameFile(open, file)
	})
}
