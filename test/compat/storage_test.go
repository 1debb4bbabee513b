package compat

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/ops/restore"
	"rmq/internal/front/diagnose"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// logRecords returns the records in the log of a stopped store.
func logRecords(t *testing.T, store string) (all []message.Record) {
	t.Helper()
	segments, err := filepath.Glob(store + "/commitlog/*")
	require.NoError(t, err)
	for _, segment := range segments {
		rest, err := os.ReadFile(segment)
		require.NoError(t, err)
		for r := (message.Record{}); message.ParseRecord(rest, &r) == nil; rest = rest[r.Size:] {
			all = append(all, r)
		}
	}
	require.NotEmpty(t, all)
	return all
}

// checkRepaired checks that consumers pass the filler of a sample, and that the scrubber uses its sums.
func (e *expected) checkRepaired(t *testing.T, dir string) {
	t.Helper()
	fillers := 0
	for _, r := range logRecords(t, dir+"/store") {
		if r.IsFiller() {
			fillers++
		}
	}
	require.Equal(t, 1, fillers)

	// Sums that cannot be read are silently written anew. So change the key of a record without a checksum:
	// only the sums of the release can show that. The first segment has none, because the repair changed it.
	segment := dir + "/store/commitlog/00000000000000016384"
	content, err := os.ReadFile(segment)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(segment, bytes.Replace(content, []byte("Alone-1-"), []byte("Alone-X-"), 1), 0o644))

	b := e.checkBrokers(t, dir)
	var offsets []int64
	for range 3 { // one pop ends at the lost message, and the next skips it
		for _, r := range b.records(codec.RequestPopMessage, fromStart("Alone")) {
			offsets = append(offsets, r.QueueOffset)
		}
	}
	require.Equal(t, []int64{0, 2, 3}, offsets[:min(3, len(offsets))])

	st := b.scrub()
	require.EqualValues(t, 1, st.Lost, "the changed record, and not the filler")
	require.Zero(t, st.Repaired, "queues and indexes match their checksums")
	require.Zero(t, st.Last.Unrepaired)
}

// scrub returns the status after a cycle of the scrubber.
func (b *sampleBroker) scrub() (st codec.ScrubStatus) {
	before, err := diagnose.ScrubStatus(b.t.Context(), b.c.Admin(), b.addr)
	require.NoError(b.t, err)
	require.NoError(b.t, b.c.Admin().Scrub(b.t.Context(), b.addr, false))
	require.Eventually(b.t, func() bool {
		st, err = diagnose.ScrubStatus(b.t.Context(), b.c.Admin(), b.addr)
		return err == nil && st.Cycles > before.Cycles
	}, patience, 10*time.Millisecond, "the cycle ends")
	return st
}

// useBucket points the broker of a sample to its bucket, and returns the options for the tools.
func (e *expected) useBucket(t *testing.T, dir string) restore.Options {
	t.Helper()
	e.inBucket = true
	keys := e.Nodes["broker"]
	keys["tieredStoreFilePath"] = dir + "/bucket"

	text := fmt.Appendf(nil, "storePathRootDir=%s/broker\n", dir)
	for key, value := range keys {
		text = fmt.Appendf(text, "%s=%s\n", key, value)
	}
	settings, _, err := conf.LoadConfig(conf.LoadOptions{File: "broker.conf", Text: text})
	require.NoError(t, err)
	return restore.Options{Config: settings.Get()}
}

// checkBucket verifies the bucket of a sample, and reads the messages that only it has.
func (e *expected) checkBucket(t *testing.T, dir string) {
	t.Helper()
	for _, kind := range []string{"data", "pages", "lists", "heads"} {
		objects, err := filepath.Glob(dir + "/bucket/*/*/*/" + kind + "/*")
		require.NoError(t, err)
		require.NotEmpty(t, objects, kind)
	}
	for _, r := range logRecords(t, dir+"/broker") {
		require.NotContains(t, []string{"Orders", "Payments"}, string(r.Topic), "a message is still on the disk")
	}

	verified, err := restore.Verify(t.Context(), e.useBucket(t, dir), func(fault error) { t.Error(fault) })
	require.NoError(t, err)
	require.Greater(t, int(verified.Read.Messages), len(e.Messages))
	e.checkBrokers(t, dir)
}

// Proves that today's code restores a broker from the bucket of each release alone: messages, offsets and features.
func TestReleasedBuckets(t *testing.T) {
	samples, err := filepath.Glob("testdata/released/*/bucket.tar.gz")
	require.NoError(t, err)
	require.NotEmpty(t, samples)
	for _, file := range samples {
		t.Run(filepath.Base(filepath.Dir(file)), func(t *testing.T) {
			t.Parallel()
			dir, want := unpack(t, file)
			require.NoError(t, os.RemoveAll(dir+"/broker"))
			_, err := restore.Run(t.Context(), want.useBucket(t, dir))
			require.NoError(t, err)
			want.checkBrokers(t, dir)
		})
	}
}
