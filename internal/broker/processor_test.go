package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// request makes a request; fields are name and value by turns.
func request(code codec.RequestCode, fields ...string) *codec.Command {
	req := codec.NewRequest(code)
	for i := 0; i < len(fields); i += 2 {
		req.Add(fields[i], fields[i+1])
	}
	return req
}

// withBody gives a request a body.
func withBody(req *codec.Command, v any) *codec.Command {
	switch v := v.(type) {
	case string:
		req.Body = []byte(v)
	default:
		req.Body = codec.EncodeBody(v)
	}
	return req
}

// ask sends a request that must succeed and decodes the body of the answer into v, unless that is nil.
func (p *peer) ask(req *codec.Command, v any) *codec.Command {
	p.tb.Helper()
	resp := p.call(req)
	p.require(resp, protocol.ResponseSuccess)
	if v != nil {
		require.NoError(p.tb, codec.DecodeBody(resp.Body, v))
	}
	return resp
}

// refused sends a request that must fail, and returns the remark.
func (p *peer) refused(req *codec.Command, code protocol.ResponseCode) string {
	p.tb.Helper()
	return p.require(p.call(req), code)
}

// beat sends the heartbeat of a push consumer.
func (p *peer) beat(client, group string, topics ...string) {
	p.tb.Helper()
	d := codec.HeartbeatData{ClientID: client, ProducerDataSet: []codec.ProducerData{{GroupName: "PG"}}}
	if group != "" {
		c := codec.ConsumerData{GroupName: group, ConsumeType: codec.ConsumePassively, MessageModel: codec.Clustering, ConsumeFromWhere: codec.ConsumeFromLastOffset}
		for _, topic := range topics {
			c.SubscriptionDataSet = append(c.SubscriptionDataSet, protocol.SubscriptionData{Topic: topic, SubString: "*", ExpressionType: protocol.ExpressionTag})
		}
		d.ConsumerDataSet = []codec.ConsumerData{c}
	}
	resp := p.ask(withBody(request(codec.RequestHeartBeat), d), nil)
	require.Equal(p.tb, "true", resp.GetString("IS_SUPPORT_HEART_BEAT_V2"))
	require.Equal(p.tb, "true", resp.GetString("IS_SUB_CHANGE"))
}

// Every request of the protocol that a broker serves or refuses has a row, and every one that is served
// says what is wrong with a request that lacks everything.
func TestEmptyRequests(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir())}))
	served := 0
	p.b.mux.Routes.Each(func(code codec.RequestCode, r *rpc.Route) {
		if r.Process == nil {
			return
		}
		served++
		resp := p.call(request(code))
		require.Contains(t, []protocol.ResponseCode{
			protocol.ResponseSuccess, protocol.ResponseSystemError, protocol.ResponseInvalidParameter,
		}, protocol.ResponseCode(resp.Code), "%s: %s", code, resp.Remark)
		if resp.Code != 0 {
			require.NotEmpty(t, resp.Remark, code)
		}
	})
	require.Greater(t, served, 50)
}

// A client that heartbeats is in its groups at once, with their retry topics, and out of them when it says
// so or its connection closes.
func TestHeartbeat(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir())})
	p, q := connect(t, b), connect(t, b)
	p.beat("p", "G", "T")
	var ids codec.GetConsumerListResponseBody
	p.ask(request(codec.RequestGetConsumerListByGroup, "consumerGroup", "G"), &ids)
	require.Equal(t, []string{"p"}, ids.ConsumerIDList)
	require.NotNil(t, b.meta.Topics.Get("%RETRY%G"))
	require.NotNil(t, b.meta.Groups.Get("G"))
	q.beat("q", "G", "T")
	p.ask(request(codec.RequestGetConsumerListByGroup, "consumerGroup", "G"), &ids)
	require.Equal(t, []string{"p", "q"}, ids.ConsumerIDList)
	q.ask(request(codec.RequestUnregisterClient, "clientID", "q", "consumerGroup", "G", "producerGroup", "PG"), nil)
	p.ask(request(codec.RequestGetConsumerListByGroup, "consumerGroup", "G"), &ids)
	require.Equal(t, []string{"p"}, ids.ConsumerIDList)
	require.NoError(t, p.conn.Close())
	require.Eventually(t, func() bool { return b.clients.Consumers.Find("G") == nil && len(b.clients.Producers.Groups()) == 0 }, eventually, tick)
	require.Contains(t, q.refused(request(codec.RequestGetConsumerListByGroup, "consumerGroup", "G"), protocol.ResponseSystemError), "no consumer for this group")
}

const (
	eventually = time.Minute
	tick       = 5 * time.Millisecond
)
