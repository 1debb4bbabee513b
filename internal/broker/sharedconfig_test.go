package broker

import (
	"path"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/reconfig"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// meet tells the leader of a hub where clients reach the other members; those without a broker are away.
func meet(lead *Broker, others map[string]*Broker) {
	f := lead.store.Backend.(*fifth)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.st.Peers = nil
	for id, b := range others {
		p := replication.Peer{ID: id, Quiet: -1}
		if b != nil {
			p = replication.Peer{ID: id, Client: b.env.Advertised(), InSync: true}
		}
		f.st.Peers = append(f.st.Peers, p)
	}
}

// change changes keys at a broker and returns its remark.
func (p *peer) change(text string) string {
	p.tb.Helper()
	return p.require(p.call(configUpdate(text)), protocol.ResponseSuccess)
}

// Proves that a key which must be equal at all members changes at all of them, whichever was asked: at once, and at one that was away when
// it is back. There it outlives a restart though no file has it, until the configuration says something new.
func TestGroupChangesTogether(t *testing.T) {
	h := newHub()
	lead, follow := startMember(t, h, 0), startMember(t, h, 1)
	h.electMember(t, lead, 0, follow)
	meet(lead, map[string]*Broker{"n1": follow, "n2": nil})
	l, f := connect(t, lead), connect(t, follow)

	require.Contains(t, l.change("writeForwardingEnable=false\nfileReservedTime=48\n"), "2 of 3 members of the group have changed; n2 does not respond, and changes when it is back")
	require.False(t, follow.env.Conf().WriteForwarding)
	require.Contains(t, f.change("fileReservedTime=36\n"), "2 of 3 members")
	require.Equal(t, 36*time.Hour, lead.env.Conf().FileReservedTime)
	require.Equal(t, 36*time.Hour, follow.env.Conf().FileReservedTime)
	f.change("sendMessageThreadPoolNums=77\n")
	require.Equal(t, 77, follow.env.Conf().SendThreads)
	require.NotEqual(t, 77, lead.env.Conf().SendThreads, "machines differ")

	dir := path.Join(t.TempDir(), "n2")
	member := func(more ...string) *Broker {
		more = append(more, "enableDLegerCommitLog=true", "dLegerGroup=broker-a", "dLegerPeers=n0-127.0.0.1:1;n1-127.0.0.1:2;n2-127.0.0.1:3", "dLegerSelfId=n2")
		b, err := New(Options{Settings: settings(t, dir, more...), Open: h.open("n2")})
		require.NoError(t, err)
		require.NoError(t, b.Start(t.Context()))
		return b
	}
	late := member()
	require.Eventually(t, func() bool {
		return late.env.Conf().FileReservedTime == 36*time.Hour && !late.env.Conf().WriteForwarding
	}, eventually, time.Millisecond)
	require.NoError(t, stopBroker(late))

	late = member() // it knows by itself
	require.Equal(t, 36*time.Hour, late.env.Conf().FileReservedTime)
	require.Equal(t, reconfig.OfGroup, late.env.Settings.Load().Origin("fileReservedTime"))
	again, _, err := conf.LoadConfig(conf.LoadOptions{Flags: []config.Setting{{Key: "fileReservedTime", Value: "72"}, {Key: "storePathRootDir", Value: dir}}})
	require.NoError(t, err)
	require.Equal(t, 36*time.Hour, late.reconfig.WithShared(again).Get().FileReservedTime, "read again, it says what it said before the change")
	require.NoError(t, stopBroker(late))
	late = member("fileReservedTime=20")
	require.Equal(t, 20*time.Hour, late.env.Conf().FileReservedTime, "an operator has set it since")
	require.NoError(t, stopBroker(late))
}

// Proves that members whose files differ in a key that must be equal say so, each with the value of the other one and the command that mends
// it.
func TestMembersThatDiffer(t *testing.T) {
	h := newHub()
	lead, follow := startMember(t, h, 0), startMember(t, h, 1, "slaveTimeout=4000", "sendMessageThreadPoolNums=99")
	h.electMember(t, lead, 0, follow)
	meet(lead, map[string]*Broker{"n1": follow})
	notes := func(b *Broker) string {
		b.reconfig.ReportDifferences(b.reconfig.CompareConfig(t.Context()))
		return strings.Join(b.Notes(), "\n")
	}
	for b, text := range map[*Broker]string{
		lead:   "slaveTimeout is 30000 here and 4000 at n1 at " + follow.env.Advertised(),
		follow: "slaveTimeout is 4000 here and 30000 at n0",
	} {
		// The node's own comparison withdraws a difference that it sees for the first time.
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			require.Contains(c, notes(b), text)
			require.Contains(c, notes(b), "mqadmin updateBrokerConfig -b "+b.env.Advertised()+" -k slaveTimeout")
			require.Regexp(c, `\nrmq_config_differences{[^}]*} 1\n`, scraped(b))
		}, eventually, time.Millisecond)
		require.Empty(t, b.Ready())
	}

	connect(t, follow).change("slaveTimeout=30000\n")
	until(t, "the difference ends", func() bool { return !strings.Contains(notes(follow), "slaveTimeout") })
}
