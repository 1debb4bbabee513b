package compat

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/base/vfs"
	"rmq/internal/broker"
	"rmq/internal/front/diagnose"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/internal/replica/raftlog"
	"rmq/message"
	"rmq/test/internal/apachestore"
)

// expected is the file expected.json of a sample: what its writer had been acknowledged.
type expected struct {
	Nodes    map[string]map[string]string // directory → the configuration that the broker had
	Messages []struct {
		Topic, Key, Tag string
		Queue           int32
		Offset          int64
		Body            []byte
	}
	Offsets []struct {
		Group, Topic string
		Queue        int32
		Offset       int64
	}
	Features []string // see featureChecks

	Replication map[string]string // directory → the address of the replication port that the broker had

	inBucket bool // the messages have left the disk, so no query by key finds them
}

// verifyAll checks that 'mqadmin store verify' finds no fault in any store of a sample.
func verifyAll(t *testing.T, dir string) {
	t.Helper()
	plain, _ := filepath.Glob(dir + "/*/commitlog")
	members, _ := filepath.Glob(dir + "/*/*/commitlog")
	for _, log := range append(plain, members...) {
		root := filepath.Dir(log)
		s, err := storetool.Open(storetool.Options{Dir: root, Formats: map[string]engine.Framing{"raft": raftlog.Framing()}})
		require.NoError(t, err)
		r, err := s.Verify(t.Context(), storetool.VerifyOptions{Others: broker.VerifyFiles(vfs.OS, root)})
		require.NoError(t, err)
		require.Zero(t, r.Faults, "%v", r.Findings)
	}
}

// Proves that today's code opens what each release wrote, and finds every message by its queue offset and by its
// key, and every offset of a consumer: with each node of a pair or a group as the one that leads.
func TestReleasedStores(t *testing.T) {
	samples, err := filepath.Glob("testdata/released/*/*.tar.gz")
	require.NoError(t, err)
	require.NotEmpty(t, samples)
	long := map[string]bool{"report": true} // the first tier opens one sample of each other kind
	for _, file := range samples {
		name := strings.TrimSuffix(filepath.Base(file), ".tar.gz")
		release := filepath.Base(filepath.Dir(file))
		t.Run(release+"/"+name, func(t *testing.T) {
			if long[name] {
				labtest.Long(t)
			}
			long[name] = true
			t.Parallel()
			if name == "report" {
				checkReport(t, release, file)
				return
			}
			dir, want := unpack(t, file)
			verifyAll(t, dir)
			switch name {
			case "engine":
				want.checkEngine(t, dir+"/store", true)
			case "spares":
				want.checkSpares(t, dir+"/store")
			case "curves":
				checkCurves(t, dir+"/run")
			case "benchmark":
				checkRun(t, dir+"/run")
			case "killed":
				require.FileExists(t, dir+"/broker/abort")
				want.checkBrokers(t, dir)
			case "group":
				want.checkGroup(t, release, dir)
			case "repaired":
				want.checkRepaired(t, dir)
			case "bucket":
				want.checkBucket(t, dir)
			case "failover-paired":
				checkWaits(t, file, "master", "slave")
				want.checkPaired(t, dir)
			case "failover-master-alone":
				checkWaits(t, file, "slave")
				want.checkAlone(t, dir, "master", "slave")
			case "failover-slave-alone":
				checkWaits(t, file, "master")
				want.checkAlone(t, dir, "slave", "master")
			case "retired":
				want.checkRetired(t, dir)
			case "clock-forwards", "clock-back":
				checkStepped(t, file)
			case "trace":
				checkTrace(t, dir)
			default:
				want.checkBrokers(t, dir)
			}
		})
	}
}

func unpack(t *testing.T, file string) (string, *expected) {
	t.Helper()
	f, err := os.Open(file)
	require.NoError(t, err)
	defer func() { _ = f.Close() }() // read only
	z, err := gzip.NewReader(f)
	require.NoError(t, err)
	dir := t.TempDir()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		path := filepath.Join(dir, h.Name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, content, 0o644))
	}
	text, err := os.ReadFile(dir + "/expected.json")
	require.NoError(t, err)
	want := &expected{}
	require.NoError(t, json.Unmarshal(text, want))
	return dir, want
}

func (e *expected) checkEngine(t *testing.T, dir string, clean bool) {
	t.Helper()
	s := apachestore.Sizes{Segment: 16 << 10, QueueFile: 400, Slots: 50, Entries: 100}.Open(t, dir)
	require.Equal(t, clean, s.Recovery().Clean)
	require.GreaterOrEqual(t, len(e.Messages), 80)
	for _, m := range e.Messages {
		r, err := s.Get(m.Topic, m.Queue, m.Offset, 1, 1<<20)
		require.NoError(t, err)
		require.Equal(t, engine.ReadFound, r.Status, m.Key)
		var rec message.Record
		r.Each(func(b []byte) {
			require.NoError(t, message.ParseRecord(b, &rec))
			require.Equal(t, m.Key, string(rec.Properties.Get(message.PropKeys)))
			require.Equal(t, m.Tag, string(rec.Properties.Get(message.PropTags)))
			require.True(t, bytes.Equal(m.Body, rec.Body), m.Key)
		})
		r.Release()
		found, err := s.QueryKey(m.Topic, m.Key, 10, 0, time.Now().UnixMilli())
		require.NoError(t, err)
		require.Equal(t, []int64{rec.PhysicalOffset}, found, m.Key)
	}
}

// checkSpares opens a store that was killed while it had spare segments.
func (e *expected) checkSpares(t *testing.T, dir string) {
	t.Helper()
	spares, err := filepath.Glob(dir + "/rmq/prepared/*")
	require.NoError(t, err)
	require.Greater(t, len(spares), 1)
	e.checkEngine(t, dir, false)
}

// checkCurves is checkRun for a run with curves and floors.
func checkCurves(t *testing.T, dir string) {
	t.Helper()
	checkRun(t, dir)
	s, err := results.Open(dir)
	require.NoError(t, err)
	run, err := s.Load()
	require.NoError(t, err)
	require.NotEmpty(t, run.Manifest.Floors)
	for _, c := range run.Cells {
		first := c.Reps[0]
		require.NotEmpty(t, first.Curve)
		written, err := os.ReadFile(filepath.Join(dir, results.RepPath(c.Cell, first.Block), "result.json"))
		require.NoError(t, err)
		var was struct{ Curve json.RawMessage }
		require.NoError(t, json.Unmarshal(written, &was))
		read, err := json.Marshal(first.Curve)
		require.NoError(t, err)
		require.JSONEq(t, string(was.Curve), string(read))
	}
}

// checkRun opens, reports and compares a benchmark run.
func checkRun(t *testing.T, dir string) {
	t.Helper()
	s, err := results.Open(dir)
	require.NoError(t, err)
	run, err := s.Load()
	require.NoError(t, err)
	require.Len(t, run.Cells, 2)
	for _, c := range run.Cells {
		require.Len(t, c.Reps, 2)
		for _, rep := range c.Reps {
			written, err := os.ReadFile(filepath.Join(dir, results.RepPath(c.Cell, rep.Block), "result.json"))
			require.NoError(t, err)
			read, err := json.Marshal(rep)
			require.NoError(t, err)
			var was, is struct{ Closed map[string]any }
			require.NoError(t, json.Unmarshal(written, &was))
			require.NoError(t, json.Unmarshal(read, &is))
			for _, part := range []string{"load", "counts", "throughput", "latency_us"} {
				require.NotEmpty(t, was.Closed[part])
				require.True(t, holds(is.Closed[part], was.Closed[part]), "%s was %v, and is read as %v", part, was.Closed[part], is.Closed[part])
			}
		}
	}
	r, err := report.Open(dir)
	require.NoError(t, err)
	var text strings.Builder
	require.NoError(t, r.Text(&text))
	require.Contains(t, text.String(), "async")
	text.Reset()
	require.NoError(t, report.CompareText(&text, results.Compare(run, run, results.CompareOptions{})))
	require.Contains(t, text.String(), "async")
}

// holds reports whether a value of JSON has all that an older one had. It may have more fields.
func holds(is, was any) bool {
	old, ok := was.(map[string]any)
	if !ok {
		return reflect.DeepEqual(is, was)
	}
	now, _ := is.(map[string]any)
	for k, v := range old {
		if !holds(now[k], v) {
			return false
		}
	}
	return true
}

// withoutOrigin are the releases whose raft groups have no origin.
var withoutOrigin = []string{"96aa08e", "78ad959", "6f888b8", "93a815b"}

// checkGroup checks the members of a raft group, and that they keep their origin.
func (e *expected) checkGroup(t *testing.T, release, dir string) {
	t.Helper()
	if slices.Contains(withoutOrigin, release) {
		e.checkBrokers(t, dir)
		return
	}
	files, err := filepath.Glob(dir + "/*/*/rmq/raft/origin")
	require.NoError(t, err)
	require.Len(t, files, 3)
	read := func(file string) (origin map[string]any) {
		sealed, err := os.ReadFile(file)
		require.NoError(t, err)
		body, ok := vfs.Unseal(sealed)
		require.True(t, ok, file)
		require.NoError(t, json.Unmarshal(body, &origin))
		return origin
	}
	was := read(files[0])
	require.NotEmpty(t, was["origin"])

	// The files are only copies. Without any of them a member has to read the document that the release has committed.
	for _, file := range files {
		require.NoError(t, os.Remove(file))
	}
	e.checkBrokers(t, dir)
	for _, file := range files {
		require.Subset(t, read(file), was, file)
	}
}

const patience = time.Minute

// checkBrokers starts the nodes of a sample over their directories, and asks each that can lead. It returns the last
// leader, which runs until the test ends.
func (e *expected) checkBrokers(t *testing.T, dir string) *sampleBroker {
	t.Helper()
	ctx := t.Context()
	c := e.newCluster(t, dir)
	names := slices.Sorted(maps.Keys(e.Nodes))
	c.start(names...)
	c.checkLeads(c.awaitLeader())
	switch {
	case c.Spec.Mode().HasMembers():
		for _, id := range names {
			if id == c.awaitLeader() {
				continue
			}
			c.eventually(id+" leads", func() bool {
				if at := c.Lead(); at != nil && at.ID != id {
					_ = c.client.Admin().TransferLeader(ctx, at.Addr, id) // it may have to catch up first
				}
				return c.nodes[id].Leads()
			})
			c.checkLeads(id)
		}
	case len(names) == 2:
		epochs, err := diagnose.Epochs(ctx, c.client.Admin(), c.addr("master"))
		require.NoError(t, err)
		require.Greater(t, len(epochs.EpochList), 1, "the master knows its reign in the sample")
		c.stop("master")
		_, err = c.client.Admin().Promote(ctx, c.addr("slave"), true)
		require.NoError(t, err)
		c.checkLeads("slave")
	}
	return c.checkFeatures()
}

// checkLeader asks the broker that leads for everything that the sample holds.
func (e *expected) checkLeader(t *testing.T, c *client.Client, addr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	require.Eventually(t, func() bool {
		r, err := c.Admin().Route(ctx, e.Messages[0].Topic)
		return err == nil && len(r.BrokerDatas) == 1 && r.BrokerDatas[0].BrokerAddrs[0] == addr
	}, patience, 10*time.Millisecond, "the name server knows who leads")
	ends := map[client.MessageQueue]int64{}
	for _, m := range e.Messages {
		q := client.MessageQueue{Topic: m.Topic, BrokerName: "Sample", QueueID: m.Queue}
		ends[q] = max(ends[q], m.Offset+1)
		got, err := c.Admin().MessageAt(ctx, q, m.Offset)
		require.NoError(t, err, m.Key)
		require.Equal(t, []string{m.Key}, got.Keys())
		require.Equal(t, m.Tag, got.Tags())
		require.True(t, bytes.Equal(m.Body, got.Body), m.Key)
		if e.inBucket {
			continue
		}
		byKey, err := c.Admin().MessagesByKey(ctx, m.Topic, m.Key, 10, time.Time{}, time.Time{})
		require.NoError(t, err, m.Key)
		require.Len(t, byKey, 1, m.Key)
		require.Equal(t, got.CommitLogOffset, byKey[0].CommitLogOffset)
	}
	for q, end := range ends {
		got, err := c.MaxOffset(ctx, q)
		require.NoError(t, err)
		require.Equal(t, end, got, "messages of %v", q)
	}
	for _, o := range e.Offsets {
		stats, err := c.Admin().ConsumeStatsAt(ctx, addr, o.Group, o.Topic)
		require.NoError(t, err)
		require.Equal(t, o.Offset, stats.OffsetTable[client.MessageQueue{Topic: o.Topic, BrokerName: "Sample", QueueID: o.Queue}].ConsumerOffset, "%v", o)
	}
}
