//go:build drills

package drills

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
)

// mqadmin runs a command as an operator does, and gives what it printed.
func mqadmin(t testing.TB, args ...string) (string, error) {
	t.Helper()
	return programs.Admin(t.Context(), args...)
}

// promotion is what mqadmin promote prints.
type promotion struct {
	End     int64 `json:"end"`
	MayLose int64 `json:"mayLose"` // bytes; -1: it cannot be told
}

// promote makes a slave the master, if it takes that; what it says otherwise is the error.
func (x *trial) promote(slave *node, more ...string) (p promotion, err error) {
	x.Helper()
	out, err := mqadmin(x, append([]string{"promote", "--json", "-b", slave.addr(), "-n", x.c.nameServers()}, more...)...)
	x.Logf("promote %v: %s", more, out)
	if err != nil {
		return p, fmt.Errorf("%w: %s", err, out)
	}
	require.NoError(x, json.Unmarshal([]byte(out), &p), out)
	return p, nil
}

// logEnd is where the log in a directory ends, as mqadmin tells of one that no broker has open.
func logEnd(x *trial, n *node) int64 {
	x.Helper()
	out, err := exec.Command(top(x, "bin/mqadmin"), "store", "verify", "--json", n.Store).Output() // findings are not asked for
	var r struct{ End int64 }
	require.NoError(x, json.Unmarshal(out, &r), "%v: %s", err, out)
	return r.End
}

// promoteSlave makes the slave the master, as an operator does when the master is gone for good. What is
// lost by it is judged: a tail, and at most what the log of the dead master holds beyond that of the slave. It says whether
// the operator had to accept a loss.
func (x *trial) promoteSlave(dead *node) (accepted bool) {
	x.Helper()
	x.down[dead] = true
	slave := x.others(dead)[0]
	x.l.end(x)
	p, err := x.promote(slave)
	if accepted = err != nil; accepted {
		p, err = x.promote(slave, "--accept-loss")
	}
	require.NoError(x, err)
	labtest.Eventually(x, 15*time.Second, "the promoted slave takes messages", func() bool { return x.leader() == slave })
	most := int64(0)
	if x.spec.Promise(x.mode) == fault.LossL {
		most = max(0, logEnd(x, dead)-p.End)
		x.run.L.Reported = max(x.run.L.Reported, most)
	}
	if p.MayLose == 0 {
		most = 0
	}
	x.run.L.Measured = max(x.run.L.Measured, x.loss(slave, most, accepted))
	x.l.fault()
	x.l.start(x)
	if !x.sync { // else nothing is acknowledged without a second copy
		x.resumes(15 * time.Second)
	}
	return accepted
}

// asSlave is how a former master is started beside the slave that was promoted, by mqadmin promote. The
// number of the slave is taken.
var asSlave = []string{"--broker-role=SLAVE", "--broker-id=2"}

// rejoin starts a node that has led before as it was: it finds out by itself that another leads. Meanwhile producers
// try it too, and it must not take their messages.
func (x *trial) rejoin(n *node) {
	x.Helper()
	n.launch(x)
	for range 50 {
		x.l.scatter()
		time.Sleep(20 * time.Millisecond) // how often they move
	}
	n.awaitBoot(x)
	delete(x.down, n)
	x.goesOn(0, n)
}

// F13: a slave that has lost power may have lost what was acknowledged as on both. Under asynchronous
// flush it refuses to be promoted unless the loss is accepted, and the master is started again instead.
func cutFollowerKillLeader(x *trial) {
	x.up()
	if x.mode == "rS" {
		x.lastCopy()
	}
	leader := x.awaitLeader()
	n := x.anyOf(x.others(leader))
	x.moment(300 * time.Millisecond)
	x.strike()
	x.powerCut(n)
	x.run.Strikes++
	leader.Kill()
	x.restart(n)
	if x.failsOver {
		if x.spec.Promise(x.mode) == fault.Unavailable {
			time.Sleep(2 * time.Second) // how long the leader stays away: no node that may have lost something leads
			x.restart(leader)
			x.resumes(30 * time.Second)
		} else {
			x.resumes(20 * time.Second)
			x.restart(leader)
		}
		x.l.awaitAcks(x, 50)
		x.settle()
		return
	}
	if x.mode == "sA" {
		_, err := x.promote(n)
		require.ErrorContains(x, err, "accept the loss", "a slave that may have lost what was acknowledged leads only if told so")
		x.note("the slave is not promoted, as it may have lost something; the master is started again")
		x.restart(leader)
		x.goesOn(0, n)
	} else {
		x.promoteSlave(leader)
		x.rejoin(leader)
	}
	x.settle()
}

// F29
func wipeDisk(x *trial) {
	x.up()
	leader := x.awaitLeader()
	x.moment(300 * time.Millisecond)
	x.strike()
	leader.Kill()
	if x.failsOver {
		x.resumes(15 * time.Second)
	} else {
		x.promoteSlave(leader)
	}
	require.NoError(x, os.RemoveAll(leader.Store))
	x.rejoinEmpty(leader)
	x.l.awaitAcks(x, 50)
	x.settle()
}

// rejoinEmpty starts a node without a directory beside one that leads.
func (x *trial) rejoinEmpty(n *node) {
	x.Helper()
	var more []string
	if !x.raft {
		more = asSlave // who lost its disk has forgotten that it was replaced
	}
	n.start(x, more...)
	delete(x.down, n)
	x.goesOn(0, n)
}

// F30
func oldDirectory(x *trial) {
	x.up()
	n := x.anyOf(x.others(x.awaitLeader()))
	n.terminate(x)
	backup := filepath.Join(x.TempDir(), "backup")
	require.NoError(x, os.CopyFS(backup, os.DirFS(n.Store)))
	x.restart(n)
	x.goesOn(100, n)
	n.terminate(x)
	require.NoError(x, os.RemoveAll(n.Store))
	require.NoError(x, os.CopyFS(n.Store, os.DirFS(backup)))
	x.strike()
	n.launch(x)
	if !n.boots(x) {
		x.Logf("refused: %s", n.Output())
		require.Equal(x, 2, n.ExitCode())
		x.note("the old directory is refused")
		x.down[n] = true
		if x.waitsForSlave() {
			x.finish()
			return
		}
	} else {
		x.note("the old directory is of the same epoch and history: it catches up")
	}
	x.goesOn(0)
	x.settle()
}

// F60
func rollingRestart(x *trial) {
	x.up()
	leader := x.awaitLeader()
	for _, n := range append(x.others(leader), leader) {
		x.stopInOrder(n)
	}
	if x.failsOver {
		x.transferTo(x.anyOf(x.others(x.awaitLeader())))
	} else {
		x.switchOver()
	}
	x.settle()
}

// switchOver makes the slave of a master that was stopped in order the master, and starts the old one as it was. Nothing is
// lost by that, so mqadmin asks for no consent.
func (x *trial) switchOver() {
	x.Helper()
	leader := x.awaitLeader()
	x.strike()
	leader.terminate(x)
	require.False(x, x.promoteSlave(leader), "the promotion asks whether a loss is accepted")
	x.rejoin(leader)
}

// stopInOrder stops a node as an operator does, and starts it again.
func (x *trial) stopInOrder(n *node) {
	x.Helper()
	x.strike()
	n.terminate(x)
	require.Equal(x, 0, n.ExitCode(), n.Output())
	if x.failsOver {
		x.resumes(15 * time.Second)
	}
	x.restart(n)
	x.goesOn(30, n)
}

// handOver runs the manual's command for a planned change of leader.
func (x *trial) handOver(from, to *node) (string, error) {
	if x.takesOver {
		return mqadmin(x, "electMaster", "-b", to.addr(), "-n", x.c.nameServers())
	}
	return mqadmin(x, "transferLeader", "-b", from.addr(), "--peer", to.ID, "-n", x.c.nameServers())
}

// transferTo makes another node lead.
func (x *trial) transferTo(to *node) {
	x.Helper()
	x.caughtUpUnderLoad(to) // after trouble with its disk, say: until then the leader refuses
	x.strike()
	out, err := x.handOver(x.awaitLeader(), to)
	require.NoError(x, err, out)
	x.resumes(10 * time.Second)
	labtest.Eventually(x, time.Minute, "the node that was named leads", func() bool { return x.leader() == to })
}
