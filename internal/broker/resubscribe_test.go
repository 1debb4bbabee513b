package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/pull"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// subscribe sends a heartbeat with one subscription, as a client does as soon as its application changes it.
func (p *peer) subscribe(client, group, topic, kind, expression string, version int64) {
	p.tb.Helper()
	s := protocol.SubscriptionData{Topic: topic, SubString: expression, ExpressionType: kind, SubVersion: version}
	if kind == protocol.ExpressionTag {
		for _, tag := range []string{"A", "B"} {
			if expression == "*" || expression == tag || expression == "A || B" {
				s.CodeSet = append(s.CodeSet, int32(message.TagHash([]byte(tag))))
			}
		}
	}
	p.ask(withBody(request(codec.RequestHeartBeat), codec.HeartbeatData{ClientID: client, ConsumerDataSet: []codec.ConsumerData{{
		GroupName: group, ConsumeType: codec.ConsumePassively, MessageModel: codec.Clustering, ConsumeFromWhere: codec.ConsumeFromLastOffset,
		SubscriptionDataSet: []protocol.SubscriptionData{s},
	}}}), nil)
}

// groupPull is a pull that leaves the filter to what the members of the group have subscribed to.
func groupPull(group, topic string, offset int64) *codec.Command {
	return with(pullRequest(group, topic, 0, offset, "", time.Minute), "sysFlag", "2")
}

// Proves that a change of a subscription ends the held pulls of the group where they stand, whoever changes it and whatever kind they
// are, so that the group gets the messages that come next and that the old subscription did not select.
func TestResubscribe(t *testing.T) {
	b, p := startSmall(t)
	lite := func(req *codec.Command) *codec.Command {
		req.Code = int32(codec.RequestLitePullMessage)
		return req
	}
	for _, c := range []struct {
		name, kind, before, after string
		by                        string // client id of the member that changes the subscription
		pull                      func(group, topic string, offset int64) *codec.Command
	}{
		{"tags", protocol.ExpressionTag, "A", "A || B", "m1", groupPull},
		{"same-text-later", protocol.ExpressionTag, "A || B", "A || B", "m2", groupPull}, // the client still filters by the old one
		{"sql", protocol.ExpressionSQL92, "x = 'A'", "x = 'A' OR x = 'B'", "m1", groupPull},
		{"other-member", protocol.ExpressionTag, "A", "*", "m2", groupPull},
		{"own-expression", protocol.ExpressionTag, "A", "A || B", "m1", func(group, topic string, offset int64) *codec.Command {
			return pullRequest(group, topic, 0, offset, "A", time.Minute)
		}},
		{"lite", protocol.ExpressionTag, "A", "A || B", "m1", func(group, topic string, offset int64) *codec.Command {
			return lite(pullRequest(group, topic, 0, offset, "A", time.Minute))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			q := connect(t, b)
			topic, group := "T-"+c.name, "G-"+c.name
			p.send(topic, 0, "first", "TAGS", "A", "x", "A")
			p.dispatched()
			q.subscribe("m1", group, topic, c.kind, c.before, 1)
			other, held := q.start(pullRequest("other", topic, 0, 1, "A", time.Minute)), q.start(c.pull(group, topic, 1))
			q.held(2)
			q.subscribe("m1", group, topic, c.kind, c.before, 1) // the next heartbeat changes nothing
			require.Equal(t, 2, b.heldPulls())
			connect(t, b).subscribe(c.by, group, topic, c.kind, c.after, 2)
			got := <-held
			require.Equal(t, protocol.ResponsePullRetryImmediately, got.code)
			require.EqualValues(t, 1, got.header.NextBeginOffset)
			q.held(1) // that of the other group
			held = q.start(groupPull(group, topic, 1))
			p.send(topic, 0, "second", "TAGS", "B", "x", "B")
			require.Equal(t, []string{"second"}, (<-held).bodies())
			p.send(topic, 0, "third", "TAGS", "A")
			require.Equal(t, []string{"third"}, (<-other).bodies())
		})
	}
}

// Proves that a pull is not held which was read with a subscription that a heartbeat has replaced meanwhile.
func TestHeldAfterResubscribe(t *testing.T) {
	b, p := startSmall(t)
	p.send("T", 0, "x", "TAGS", "A")
	p.dispatched()
	p.subscribe("m", "G", "T", protocol.ExpressionTag, "A", 1)
	held := p.start(groupPull("G", "T", 1))
	p.held(1)
	b.pull.Holds.Lock()
	late := slices.Collect(b.pull.Holds.Table[pull.HoldKey{Topic: "T"}].All())[0].PullParams
	b.pull.Holds.Unlock()
	p.subscribe("m", "G", "T", protocol.ExpressionTag, "B", 2)
	<-held
	b.pull.Holds.Hold(&late, time.Now().Add(time.Hour))
	require.Zero(t, b.heldPulls())
}
