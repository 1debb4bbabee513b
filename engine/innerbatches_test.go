package engine

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/internal/lab/batches"
	"rmq/message"
)

// addBatch appends an inner batch of n messages to queue 0 of T. Every third has the tag X.
func addBatch(t *testing.T, s *Store, form batches.Form, n int) (all []sent) {
	t.Helper()
	b := batches.Batch{Form: form, First: uint64(s.Appended())}
	for i := range n {
		all = append(all, sent{topic: "T", body: fmt.Append(nil, "member ", b.Key(i)[26:]), key: b.Key(i)})
		b.Add(all[i].body, message.PropTags, []string{"X", "Y", "Z"}[i%3])
	}
	res := mustAppend(t, s, b.Records(message.Message{Topic: "T", BornHost: bornHost, StoreHost: storeHost}))
	for i := range all {
		all[i].res = Result{Pos: res.Pos + int64(i), QueueOffset: res.QueueOffset + int64(i)}
	}
	return all
}

func addBatches(t *testing.T, s *Store) (all []sent) {
	t.Helper()
	for i := range 4 * batches.Forms {
		all = append(all, addBatch(t, s, i%batches.Forms, 30)...)
	}
	return all
}

// Proves that only a store with an inner batch has the newest version, whichever of its own files is lost.
func TestInnerBatchRaisesVersion(t *testing.T) {
	fs := vfstest.NewHeap()
	o := small(fs, "/s")
	requireVersion := func(want int) {
		t.Helper()
		m, err := layout.LoadManifest(fs, "/s")
		require.NoError(t, err)
		require.Equal(t, want, m.FormatVersion)
	}
	s := open(t, o)
	all := fill(t, s, 1, 5)
	requireVersion(layout.VersionPlain)
	all = append(all, addBatch(t, s, batches.Compact, 5)...)
	requireVersion(layout.VersionBatches)

	for _, lost := range []string{"/s/rmq/" + layout.Manifest, "/s/rmq/state", "/s/rmq"} {
		require.NoError(t, s.Close())
		require.NoError(t, fs.RemoveAll(lost))
		s = open(t, o)
		check(t, s, all)
		requireVersion(layout.VersionBatches)
	}
	require.NoError(t, s.Close())
}

// Proves that lost and corrupt queue and index files come back from inner batches, with the tag of each member.
func TestInnerBatchesRebuildFiles(t *testing.T) {
	second := "/s/consumequeue/T/0/" + format.FileName(400) // it begins and ends inside a batch
	for name, damage := range map[string]func(fs *vfstest.Heap){
		"queues":     func(fs *vfstest.Heap) { require.NoError(t, fs.RemoveAll("/s/consumequeue")) },
		"index":      func(fs *vfstest.Heap) { require.NoError(t, fs.RemoveAll("/s/index")) },
		"queue file": func(fs *vfstest.Heap) { require.NoError(t, fs.Remove(second)) },
		"zeros":      func(fs *vfstest.Heap) { enginetest.Overwrite(t, fs, second, 100, make([]byte, 250)) },
		"tag":        func(fs *vfstest.Heap) { enginetest.Overwrite(t, fs, second, 39, []byte{7}) },
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfstest.NewHeap()
			o := small(fs, "/s")
			o.directEntries = 1
			s := open(t, o)
			all := addBatches(t, s)
			require.NoError(t, s.Close())
			damage(fs)

			s = open(t, o)
			var r ReadResult
			isX := func(hash int64) bool { return hash == message.TagHash([]byte("X")) }
			require.NoError(t, s.Read(&r, &ReadQuery{Topic: "T", MaxCount: 1000, MaxBytes: 1 << 20, Match: isX}))
			require.Equal(t, len(all)/3, r.Count())
			r.Release()
			check(t, s, all)
			require.NoError(t, s.Close())
		})
	}
}

// Proves that a corrupt inner batch costs its own messages and no others, and that one error names them all.
func TestCorruptInnerBatch(t *testing.T) {
	fs := vfstest.NewHeap()
	o := small(fs, "/s")
	s := open(t, o)
	all := addBatches(t, s)
	require.NoError(t, s.Close())
	enginetest.Overwrite(t, fs, "/s/commitlog/"+format.FileName(0), all[30].res.Pos+200, []byte("wrong"))

	s = open(t, o)
	for _, from := range []int64{30, 45} {
		_, err := s.Get("T", 0, from, 10, 1<<20)
		lost, ok := errors.AsType[*UnreadableError](err)
		require.True(t, ok, err)
		require.EqualValues(t, 60, lost.Next)
	}
	_, err := s.Lookup(all[45].res.Pos)
	require.Error(t, err)
	check(t, s, append(all[:30:30], all[60:]...))
	require.NoError(t, s.Close())
}

// Proves that whole batches come as they are stored, also from an offset inside one, and that a scan can go on inside one.
func TestWholeBatchesAndScan(t *testing.T) {
	s := open(t, small(vfstest.NewHeap(), "/s"))
	all := addBatches(t, s)
	check(t, s, all)

	var r ReadResult
	require.NoError(t, s.Read(&r, &ReadQuery{Topic: "T", Offset: 50, MaxCount: 32, MaxBytes: 1 << 20, WholeBatches: true}))
	var firsts []int64
	r.Each(func(rec []byte) { firsts = append(firsts, mustParse(t, rec).QueueOffset) })
	require.Equal(t, []int64{30, 60}, firsts)
	require.Equal(t, 40, r.Count())
	require.EqualValues(t, 90, r.NextOffset)
	r.Release()

	for pos, next := int64(0), 0; next < len(all); {
		left := 11
		var err error
		pos, err = s.Scan(t.Context(), pos, func(at int64, rec *message.Record) bool {
			if left--; left < 0 {
				return false
			}
			require.Equal(t, all[next].res.Pos, at)
			require.Equal(t, all[next].body, rec.Body)
			next++
			return true
		})
		require.NoError(t, err)
		require.Less(t, left, 11)
	}
	found, err := s.QueryKey("T", all[0].key[:30]+"FF", 10, 0, math.MaxInt64)
	require.NoError(t, err)
	require.Empty(t, found, "a key that only shares the stem")
	require.NoError(t, s.Close())
}

// Proves that a body which imitates an inner batch at its own position is not taken for one.
func TestBodyImitatesInnerBatch(t *testing.T) {
	s := open(t, small(vfstest.NewHeap(), "/s"))
	outer := message.Message{Topic: "T", BornHost: bornHost, StoreHost: storeHost}
	forged := batches.Batch{Form: batches.Compact}
	forged.Add([]byte("forged"))
	forged.Add([]byte("forged"))
	body := forged.Records(outer)
	const firstBody = 88 + 20 // after the heads of record and item
	message.StampRecord(body, 0, firstBody, 1)

	b := batches.Batch{Form: batches.Compact}
	b.Add(body)
	for i := 1; i <= firstBody+1; i++ {
		b.Add([]byte{byte(i)})
	}
	require.Zero(t, mustAppend(t, s, b.Records(outer)).Pos)
	for _, i := range []int64{firstBody, firstBody + 1} {
		r := mustLookup(t, s, i)
		requireRecord(t, r, sent{topic: "T", body: []byte{byte(i)}, res: Result{Pos: i, QueueOffset: i}})
		r.Release()
	}
	require.NoError(t, s.Close())
}
