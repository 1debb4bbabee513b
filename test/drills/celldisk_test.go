//go:build drills

package drills

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
)

// F20
func noSpace(x *trial) {
	x.up()
	for what := range full {
		x.fillDisk(what)
	}
	x.settle()
}

// full are the rules of a disk without room, by what needs it. Room that was taken before is not lost when the disk
// fills up: of the log only taking more fails.
var full = map[string][]string{
	"log":      {"allocate *commitlog* err=ENOSPC"},
	"queues":   {"allocate *consumequeue* err=ENOSPC", "write *consumequeue* err=ENOSPC", "create *consumequeue* err=ENOSPC"},
	"index":    {"allocate *index* err=ENOSPC", "write *index* err=ENOSPC", "create *index* err=ENOSPC"},
	"metadata": {"write *config* err=ENOSPC", "create *config* err=ENOSPC"},
}

// fillDisk takes the room for something from the leader, for a while.
func (x *trial) fillDisk(what string) {
	x.Helper()
	n := x.awaitLeader()
	before := x.l.trouble()
	x.rules(n, full[what]...)
	x.strike()
	time.Sleep(1500 * time.Millisecond) // how long there is no room
	x.rules(n)
	x.l.fault()
	require.Less(x, x.resumes(15*time.Second), 10*time.Second, "it goes on by itself")
	for text := range x.l.trouble() {
		if before[text] == 0 {
			x.Logf("no room for the %s: %s", what, text)
			if strings.Contains(text, "no space") && (!strings.HasPrefix(text, "14 ") || !strings.Contains(text, n.Dir)) {
				x.Errorf("no room for the %s: sends are answered %q, not 14 with the path", what, text)
			}
		}
	}
	require.True(x, n.Running(), "a broker whose disk is full goes on:\n%s", n.Output())
}

// F22
func (x *trial) failSync() {
	x.Helper()
	x.moment(400 * time.Millisecond)
	n := x.awaitLeader()
	reported := n.maxLoss(x)
	x.strike()
	// A segment keeps the name under which it was made. When the one sync that fails was of a segment
	// that is being made, another is: then it is the turn of a later sync.
	for attempt := 0; attempt < 10 && n.Running(); attempt++ {
		x.rules(n, "sync *commitlog/0* nth=1 err=EIO", fmt.Sprintf("sync *prepared/* nth=%d err=EIO", 1+attempt), fmt.Sprintf("# %d", attempt))
		for end := time.Now().Add(time.Second); time.Now().Before(end) && n.Running(); {
			time.Sleep(5 * time.Millisecond)
		}
	}
	require.Equal(x, 5, n.exit(x, 15*time.Second), "the exit code after a failed sync: %s", n.Output())
	x.rules(n)
	x.comesBack(n, reported)
	x.votesAgain(n)
}

// F24
func stallSyncs(x *trial) {
	x.up()
	n := x.awaitLeader()
	before := n.anonBytes(x)
	x.strike()
	stall := time.Duration(200+x.rnd.IntN(800)) * time.Millisecond
	x.rules(n, "sync * delay="+stall.String())
	most := before
	for range 60 {
		time.Sleep(50 * time.Millisecond) // between samples
		most = max(most, n.anonBytes(x))
	}
	x.rules(n)
	x.resumes(15 * time.Second)
	require.Less(x, most-before, int64(128<<20), "memory while syncs stall")
	x.settle()
}

// segmentsOf are the segments of the log of a node, the oldest first.
func segmentsOf(x *trial, n *node) []string {
	x.Helper()
	list, err := filepath.Glob(filepath.Join(n.Segments(), "0*"))
	require.NoError(x, err)
	slices.Sort(list)
	return list
}

// stoppedLeader stops a leader with several segments, and names one in the middle of its log.
func (x *trial) stoppedLeader() (n *node, segment string) {
	x.Helper()
	x.up("--mapped-file-size-commit-log=1048576")
	n = x.awaitLeader()
	labtest.Eventually(x, time.Minute, "the log has rolled", func() bool { return len(segmentsOf(x, n)) >= 4 })
	x.l.end(x)
	x.caughtUp()
	n.terminate(x)
	return n, segmentsOf(x, n)[1]
}

// F26
func flipBits(x *trial) {
	n, name := x.stoppedLeader()
	info, err := os.Stat(name)
	require.NoError(x, err)
	at := info.Size()/4 + x.rnd.Int64N(info.Size()/2)
	spoil(x, name, at, x.rnd.IntN(2) == 0)
	x.run.Strikes++
	x.damaged(n, name)
}

// spoil flips a bit or zeroes a page of a file.
func spoil(x *trial, name string, at int64, page bool) {
	x.Helper()
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	require.NoError(x, err)
	defer f.Close()
	if page {
		_, err = f.WriteAt(make([]byte, 4096), at&^4095)
		require.NoError(x, err)
		x.Logf("zeroed the page at %d of %s", at&^4095, name)
		return
	}
	b := make([]byte, 1)
	_, err = f.ReadAt(b, at)
	require.NoError(x, err)
	b[0] ^= 1 << x.rnd.IntN(8)
	_, err = f.WriteAt(b, at)
	require.NoError(x, err)
	x.Logf("flipped a bit at %d of %s", at, name)
}

// damaged starts a node whose log is corrupt below what was synced. With a replica it repairs itself.
func (x *trial) damaged(n *node, name string) {
	x.Helper()
	if !x.replicated {
		x.damagedAlone(n, name)
		return
	}
	x.restart(n)
	x.l.start(x)
	x.goesOn(0, n)
	x.votesAgain(n)
	x.l.end(x)
	x.audit(n)

	// The corruption may be in a record that no consumer reads. The scrubber begins by itself; this only waits for a cycle.
	out, err := mqadmin(x, "scrub", "-b", n.addr(), "--start", "--wait")
	require.NoError(x, err, out)
	require.NotContains(x, n.Output(), "are lost")
	x.note("with a replica the node starts and repairs its log")
	x.finish()
}

// lostRange finds the positions in a log line that names a loss.
var lostRange = regexp.MustCompile(`are lost.* from=(\d+) to=(\d+)`)

// damagedAlone starts a node that has no replica. Either it refuses, names the file and the cure, and changes nothing,
// or it names the range that is lost and serves everything else.
func (x *trial) damagedAlone(n *node, name string) {
	x.Helper()
	before := fingerprint(x, n.Store)
	n.launch(x)
	if !n.boots(x) {
		text := n.Output()
		require.Contains(x, text, filepath.Dir(name), "the refusal names what is corrupt")
		require.Contains(x, text, "mqadmin store repair", "the refusal names the cure")
		require.Equal(x, 2, n.ExitCode(), text)
		require.Equal(x, before, fingerprint(x, n.Store), "a broker that refuses to start changes nothing")
		x.note("a single node does not start, and names the file and the cure")
		x.down[n] = true
		x.refused()
		return
	}

	var run fault.Run
	h := readNode(x, x.rpc, n.addr(), topicOfTrial, queuesOfTrial, x.l.ends(x.lost))
	j := judge(x.l, h, &run, x.lost)
	if len(j.lost) > 0 || run.Corrupt > 0 || run.Phantom > 0 {
		x.run.Lost, x.run.Corrupt, x.run.Phantom = int64(len(j.lost)), run.Corrupt, run.Phantom
		x.Errorf("a corrupt record changes what is served: %d lost without a word, %d corrupt, %d phantom", len(j.lost), run.Corrupt, run.Phantom)
	}
	if len(h.gaps) > 0 {
		m := lostRange.FindStringSubmatch(n.Output())
		require.NotNil(x, m, "%d messages are not served, and no loss is named", len(h.gaps))
		from, _ := strconv.Atoi(m[1]) // digits
		to, _ := strconv.Atoi(m[2])
		require.LessOrEqual(x, to-from, 4096+2*2048, "a page, and the records that reach into it")
		require.LessOrEqual(x, len(h.gaps), (to-from)/x.l.o.bodyBytes, "only the records in the named range are lost")
		x.note("a single node names the records that are lost, and serves the others")
	}
	x.refused()
}

// refused ends a trial in which nothing more is promised than that damage is told.
func (x *trial) refused() {
	x.Helper()
	tally(x.l, x.run)
	x.reader.end(x)
	for _, b := range x.alive() {
		_ = b.Signal(syscall.SIGTERM) // it ends with the test in any case
	}
}

// F28
func loseSegment(x *trial) {
	n, name := x.stoppedLeader()
	if x.rnd.IntN(2) == 0 {
		require.NoError(x, os.Remove(name))
		x.Logf("removed %s", name)
	} else {
		require.NoError(x, os.Truncate(name, 300_000))
		x.Logf("cut %s short", name)
	}
	x.run.Strikes++
	x.damaged(n, name)
}
