//go:build drills

package failover

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/virtual"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// change is a request other than a send that a master must replicate before it confirms it.
type change struct {
	name    string // also of its topic and its group
	request *codec.Command
	applied func(n *cluster.Node) bool
}

// prepare returns one change of each kind.
func (p *pair) prepare(n *cluster.Node, prefix string) []change {
	return []change{
		p.newTopic(prefix + "Topic"),
		p.retry(n, prefix+"Retry"),
		p.commit(n, prefix+"Commit"),
		p.popAck(n, prefix+"Ack"),
	}
}

func (p *pair) newTopic(name string) change {
	return change{name, createTopic(name), func(n *cluster.Node) bool {
		_, err := p.call(p.t.Context(), n, virtual.Request(codec.RequestGetTopicConfig, "topic", name))
		return err == nil
	}}
}

func (p *pair) retry(n *cluster.Node, name string) change {
	pos, _ := p.seed(n, name, 0)
	req := virtual.Request(codec.RequestConsumerSendMsgBack, "offset", pos, "group", name, "delayLevel", "1",
		"originTopic", name, "unitMode", "false", "maxReconsumeTimes", "16")
	return change{name, req, p.hasMessage("%RETRY%" + name)}
}

func (p *pair) commit(n *cluster.Node, name string) change {
	pos, offset := p.seed(n, name, message.FlagPrepared, "TRAN_MSG", "true", "PGROUP", "PG", "UNIQ_KEY", name)
	req := virtual.Request(codec.RequestEndTransaction, "producerGroup", "PG", "tranStateTableOffset", offset,
		"commitLogOffset", pos, "commitOrRollback", fmt.Sprint(int(message.FlagCommit)), "msgId", name)
	return change{name, req, p.hasMessage(name)}
}

func (p *pair) popAck(n *cluster.Node, name string) change {
	const invisible = 5 * time.Second
	pop := func(wait time.Duration) *codec.Command {
		return virtual.Request(codec.RequestPopMessage, "consumerGroup", name, "topic", name, "queueId", "-1",
			"maxMsgNums", "1", "invisibleTime", fmt.Sprint(invisible.Milliseconds()), "initMode", "0",
			"pollTime", fmt.Sprint(wait.Milliseconds()), "bornTime", fmt.Sprint(time.Now().UnixMilli()))
	}
	p.seed(n, name, 0)
	var h codec.PopMessageResponse
	require.NoError(p.t, codec.DecodeExt(p.must(n, pop(invisible)), &h))
	receipt := fmt.Sprintf("0 %d %d %d 0 broker-a 0 0", h.PopTime, h.InvisibleTime, h.ReviveQid)
	req := virtual.Request(codec.RequestAckMessage, "consumerGroup", name, "topic", name, "queueId", "0", "offset", "0",
		"extraInfo", receipt)
	return change{name, req, func(n *cluster.Node) bool {
		wait := max(0, time.Until(time.UnixMilli(h.PopTime).Add(invisible))) + 3*time.Second
		resp, _ := p.call(p.t.Context(), n, pop(wait)) // the code decides
		return resp != nil && resp.Code == int32(protocol.ResponsePollingTimeout)
	}}
}

// seed creates a topic with one message, and returns its position and its queue offset.
func (p *pair) seed(n *cluster.Node, name string, flag message.SysFlag, props ...string) (pos, offset string) {
	p.must(n, createTopic(name))
	resp := p.must(n, virtual.SendRequest(name, 0, name, flag, props))
	id, err := message.ParseID(resp.GetString("msgId"))
	require.NoError(p.t, err)
	return fmt.Sprint(id.Pos), resp.GetString("queueOffset")
}

func (p *pair) hasMessage(topic string) func(*cluster.Node) bool {
	return func(n *cluster.Node) (found bool) {
		return p.read(p.t.Context(), n, topic, 0, func(int64, string) { found = true }) == nil && found
	}
}

// apply has a master confirm one change of each kind.
func (p *pair) apply(n *cluster.Node, prefix string) []change {
	changes := p.prepare(n, prefix)
	for _, c := range changes {
		p.must(n, c.request)
	}
	return changes
}

// requireApplied requires that a master has the confirmed changes, and none of the rejected ones.
func (p *pair) requireApplied(n *cluster.Node, confirmed, rejected []change) {
	p.t.Helper()
	p.awaitAcks(n.Addr)
	for _, c := range confirmed {
		if c.request.Code == int32(codec.RequestAckMessage) {
			// A second attempt would pass, because the first has hidden the message again.
			require.True(p.t, c.applied(n), c.name)
			continue
		}
		labtest.Eventually(p.t, patience, c.name, func() bool { return c.applied(n) })
	}
	for _, c := range rejected {
		assert.False(p.t, c.applied(n), c.name)
	}
}

// Proves that a master which is cut off confirms no topic, retry, commit or pop ack, even when it is asked again. Those
// confirmed before the partition, or by its successor during it, survive two changes of master.
func TestChangesDuringPartition(t *testing.T) {
	for _, flush := range []string{"async", "sync"} {
		t.Run(flush, func(t *testing.T) {
			t.Parallel()
			p := start(t, faulty(flush))
			p.startLoad()
			old := p.master()
			next := p.other(old)
			rejected := p.prepare(old, "CutOff")
			confirmed := p.apply(old, "Before")

			heal := p.isolate(old)
			var calls sync.WaitGroup
			for _, c := range rejected {
				for attempt := range 3 {
					req := c.request.Clone()
					calls.Go(func() {
						time.Sleep(time.Duration(attempt) * 300 * time.Millisecond) // an impatient client
						_, err := p.call(t.Context(), old, req)
						assert.Error(t, err, "%s, attempt %d", c.name, attempt)
					})
				}
			}
			calls.Wait()
			p.requireApplied(next, confirmed, rejected)
			confirmed = append(confirmed, p.apply(next, "Alone")...)

			heal()
			p.awaitInSync()
			heal = p.kill(next)
			p.requireApplied(old, confirmed, rejected)
			heal()
			require.NoError(t, p.violations().Err())
		})
	}
}
