//go:build drills

package drills

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/status"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// afterCut judges what a power cut has taken, before the load goes on.
func (x *trial) afterCut(reported int64) {
	x.Helper()
	leader := x.awaitLeader()
	most := int64(0)
	if x.spec.Promise(x.mode) == fault.LossW {
		most = reported
	}
	lost := x.loss(leader, most, false)
	x.run.Add(&fault.Run{W: fault.Bound{Reported: reported, Measured: lost}})
}

func (x *trial) cutLeader() {
	x.Helper()
	x.moment(500 * time.Millisecond)
	leader := x.awaitLeader()
	reported := leader.maxLoss(x)
	x.strike()
	x.powerCut(leader)
	x.comesBack(leader, reported)
	x.caughtUpUnderLoad(leader)
	x.votesAgain(leader)
}

// comesBack starts a leader again whose disk may have lost up to reported bytes, and judges the loss before the load goes on.
func (x *trial) comesBack(leader *node, reported int64) {
	x.Helper()
	if x.failsOver {
		x.resumes(15 * time.Second)
	}
	x.l.end(x)
	x.restart(leader)
	x.reconcile(leader)
	x.afterCut(reported)
	x.l.start(x)
	if !x.failsOver {
		x.resumes(15 * time.Second)
	}
	x.l.awaitAcks(x, 50)
}

// votesAgain waits until a node that has come back has its vote, under whatever identity: one that may have forgotten is
// let in without it. Until then the group of three has two voters, and the next cut would take half of them.
func (x *trial) votesAgain(n *node) {
	x.Helper()
	if !x.raft {
		x.awaitPartner()
		return
	}
	labtest.Eventually(x, time.Minute, n.addr()+" has a vote", func() bool {
		mine, ok := x.status(n)
		if !ok || mine.Role != replication.Follower {
			return ok && mine.Role == replication.Leader
		}
		leader := x.leader()
		if leader == nil || leader == n {
			return false
		}
		st, ok := x.status(leader)
		return ok && slices.ContainsFunc(st.Peers, func(p replication.Peer) bool { return p.ID == mine.ID && p.Voter })
	})
}

// status is what a node says of its part in the group; false if it says nothing now.
func (x *trial) status(n *node) (replication.Status, bool) {
	ctx, cancel := context.WithTimeout(x.Context(), time.Second)
	defer cancel()
	info, err := x.cl.Admin().RuntimeInfo(ctx, n.addr())
	if err != nil {
		return replication.Status{}, false
	}
	st, _, ok := status.ParseInfo(info)
	return st, ok
}

// lastCopy takes the power of the leader while of the others one is dead and one has seen nothing of late: what was
// acknowledged or read, messages, a topic and a member, was on the leader's own disk, though that is slow.
func (x *trial) lastCopy() {
	x.Helper()
	leader := x.awaitLeader()
	rest := x.others(leader)
	pick := x.rnd.IntN(2)
	dead, behind := rest[pick], rest[1-pick]
	behind.signal(x, syscall.SIGSTOP)
	x.Cleanup(func() { _ = behind.Signal(syscall.SIGCONT) }) // it may have ended
	x.rules(leader, "sync *commitlog/0* delay=700ms", "sync *prepared/* delay=700ms")
	x.l.awaitAcks(x, 20)
	topic := fmt.Sprint("Copy", x.run.Strikes)
	labtest.Eventually(x, time.Minute, "the topic is made", func() bool { return tryCreateTopic(x, x.cl, leader, topic, 1) == nil })
	added := false
	labtest.Eventually(x, time.Minute, "a member is added", func() bool {
		err := x.cl.Admin().ChangeMember(x.Context(), leader.addr(), "add", "n9", at(hostC, 9))
		added = err == nil
		return added || strings.Contains(err.Error(), "n9 is a member already")
	})
	time.Sleep(250 * time.Millisecond) // less than a sync takes: what may be read by then
	x.strike()
	_ = dead.Signal(syscall.SIGKILL) // what it had comes later
	x.powerCut(leader)
	<-dead.Done()
	x.l.end(x)
	behind.signal(x, syscall.SIGCONT)
	x.rules(leader)
	x.restart(leader)
	x.afterCut(0)
	if _, err := x.cl.Admin().Topic(x.Context(), x.awaitLeader().addr(), topic); err != nil {
		x.Errorf("topic %s was acknowledged and is gone: %v", topic, err)
	}
	if out, err := mqadmin(x, "raftStatus", "-b", x.awaitLeader().addr(), "-n", x.c.nameServers()); err != nil || added && !strings.Contains(out, "n9#1") {
		x.Errorf("member n9 was added and is gone: %v, %s", err, out)
	}
	x.restart(dead)
	x.l.start(x)
	x.l.awaitAcks(x, 50)
	x.caughtUpUnderLoad(dead)
	labtest.Eventually(x, time.Minute, "the member is removed", func() bool {
		err := x.cl.Admin().ChangeMember(x.Context(), x.awaitLeader().addr(), "remove", "n9", "")
		return err == nil || strings.Contains(err.Error(), "n9 is not a member")
	})
}

func (x *trial) cutFollower() {
	x.Helper()
	x.moment(500 * time.Millisecond)
	n := x.anyOf(x.others(x.awaitLeader()))
	x.strike()
	x.powerCut(n)
	if !x.waitsForSlave() {
		x.resumes(15 * time.Second)
	}
	x.restart(n)
	if x.waitsForSlave() {
		x.resumes(15 * time.Second)
	}
	x.l.awaitAcks(x, 50)
	x.caughtUpUnderLoad(n)
	x.votesAgain(n)
}

func (x *trial) cutAll() {
	x.Helper()
	x.moment(500 * time.Millisecond)
	reported := x.awaitLeader().maxLoss(x)
	x.strike()
	x.powerCut(x.c.brokers...)
	x.l.end(x)
	x.restart(x.c.brokers...)
	x.afterCut(reported)
	x.l.start(x)
	x.resumes(20 * time.Second)
	x.l.awaitAcks(x, 50)
}

// reconcile waits until a master that has lost power says it takes messages: when it may have lost what a
// slave has, that is after it has taken it back.
func (x *trial) reconcile(n *node) {
	x.Helper()
	if x.failsOver {
		return
	}
	require.Equal(x, n, x.awaitLeader())
	if !x.sync {
		return
	}
	tries := 0
	labtest.Eventually(x, time.Minute, "the master takes changes again", func() bool {
		tries++
		cfg := &protocol.TopicConfig{TopicName: fmt.Sprintf("Back%d-%d", x.run.Strikes, tries), ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: "SINGLE_TAG"}
		return x.cl.Admin().CreateTopic(x.Context(), n.addr(), cfg, "") == nil
	})
}
