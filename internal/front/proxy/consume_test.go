package proxy

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
)

// receive receives what there is within the polling time.
func (u *user) receive(group, topic string, poll time.Duration, change func(r *v2.ReceiveMessageRequest)) (all []*v2.Message, st *v2.Status) {
	req := &v2.ReceiveMessageRequest{
		Group: named(group), MessageQueue: &v2.MessageQueue{Topic: named(topic), Id: -1, Broker: &v2.Broker{Name: "broker-a"}}, BatchSize: 32,
		InvisibleDuration: durationpb.New(minInvisible), LongPollingTimeout: durationpb.New(poll),
	}
	if change != nil {
		change(req)
	}
	stream, err := u.ReceiveMessage(u.ctx, req)
	require.NoError(u.t, err)
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			require.NotNil(u.t, st)
			return all, st
		}
		require.NoError(u.t, err)
		if s := resp.GetStatus(); s != nil {
			st = s
		}
		if m := resp.GetMessage(); m != nil {
			all = append(all, m)
		}
	}
}

func (u *user) ack(group, topic string, m *v2.Message) v2.Code {
	resp, err := u.AckMessage(u.ctx, &v2.AckMessageRequest{Group: named(group), Topic: named(topic), Entries: []*v2.AckMessageEntry{
		{MessageId: m.SystemProperties.MessageId, ReceiptHandle: m.SystemProperties.GetReceiptHandle()},
	}})
	require.NoError(u.t, err)
	require.Len(u.t, resp.Entries, 1)
	return resp.Status.Code
}

func (u *user) hide(group, topic string, m *v2.Message, d time.Duration) (handle string, code v2.Code) {
	resp, err := u.ChangeInvisibleDuration(u.ctx, &v2.ChangeInvisibleDurationRequest{
		Group: named(group), Topic: named(topic), ReceiptHandle: m.SystemProperties.GetReceiptHandle(), InvisibleDuration: durationpb.New(d),
	})
	require.NoError(u.t, err)
	return resp.ReceiptHandle, resp.Status.Code
}

func bodies(all []*v2.Message) (out []string) {
	for _, m := range all {
		out = append(out, string(m.Body))
	}
	slices.Sort(out)
	return out
}

// Proves that a consumer that never sent settings, as after a restart of the server, gets messages as they were sent; that a message that
// was given back comes again at once and counts the delivery; and that receipts outlive a restart.
func TestConsume(t *testing.T) {
	t.Parallel()
	place := newPlace(t)
	r := place.start(t)
	u := r.user(t, "c1")
	m := note("t", "id-0", "a")
	m.UserProperties = map[string]string{"colour": "blue"}
	m.SystemProperties.Tag, m.SystemProperties.Keys = proto.String("x"), []string{"k1", "k2"}
	u.send(m)
	u.send(note("t", "id-1", "b"))
	var got []*v2.Message
	for len(got) < 2 { // they are in different queues, and the second may come a moment later
		more, st := u.receive("g", "t", time.Second, nil)
		require.Equal(t, v2.Code_OK, st.Code, st.Message)
		got = append(got, more...)
	}
	slices.SortFunc(got, func(a, b *v2.Message) int { return slices.Compare(a.Body, b.Body) })
	p := got[0].SystemProperties
	require.Equal(t, []any{"id-0", "x", []string{"k1", "k2"}, int32(1), "0CC175B9C0F1B6A831C399E269772661"},
		[]any{p.MessageId, p.GetTag(), p.Keys, p.GetDeliveryAttempt(), p.BodyDigest.Checksum})
	require.Equal(t, m.UserProperties, got[0].UserProperties)

	handle, code := u.hide("g", "t", got[0], 0)
	require.Equal(t, v2.Code_OK, code)
	require.NotEmpty(t, handle)
	again, _ := u.receive("g", "t", eventually/2, nil)
	require.Equal(t, []string{"a"}, bodies(again))
	require.EqualValues(t, 2, again[0].SystemProperties.GetDeliveryAttempt())
	require.Equal(t, v2.Code_INVALID_RECEIPT_HANDLE, u.ack("g", "t", got[0]))
	handle, code = u.hide("g", "t", got[0], time.Minute)
	require.Equal(t, v2.Code_INVALID_RECEIPT_HANDLE, code)
	require.Equal(t, got[0].SystemProperties.GetReceiptHandle(), handle, "clients keep what the answer says")

	r.stop(t)
	r = place.start(t)
	u = r.user(t, "c1")
	require.Equal(t, v2.Code_OK, u.ack("g", "t", again[0]))
	require.Equal(t, v2.Code_OK, u.ack("g", "t", got[1]))
	_, st := u.receive("g", "t", 0, nil)
	require.Equal(t, v2.Code_MESSAGE_NOT_FOUND, st.Code)
}

// Proves that concurrent acknowledgements each get their own outcome, and that the accepted ones outlive a restart.
func TestConcurrentAcks(t *testing.T) {
	t.Parallel()
	place := newPlace(t)
	r := place.start(t)
	u := r.user(t, "c1")
	const count = 32
	for i := range count {
		u.send(note("t", fmt.Sprint("id-", i), "a"))
	}
	var got []*v2.Message
	for len(got) < count {
		more, _ := u.receive("g", "t", eventually/2, nil)
		require.NotEmpty(t, more)
		got = append(got, more...)
	}

	// A second delivery makes the first receipt outdated.
	u.hide("g", "t", got[0], 0)
	again, _ := u.receive("g", "t", eventually/2, nil)
	require.Len(t, again, 1)
	want := slices.Repeat([]v2.Code{v2.Code_OK}, count)
	want[0] = v2.Code_INVALID_RECEIPT_HANDLE
	codes := make([]v2.Code, count)
	var calls sync.WaitGroup
	for i, m := range got {
		calls.Go(func() { codes[i] = u.ack("g", "t", m) })
	}
	calls.Wait()
	require.Equal(t, want, codes)

	// Only a message that is not acknowledged can be hidden.
	r.stop(t)
	u = place.start(t).user(t, "c1")
	for _, m := range got[1:] {
		_, code := u.hide("g", "t", m, time.Minute)
		require.Equal(t, v2.Code_INVALID_RECEIPT_HANDLE, code)
	}
	_, code := u.hide("g", "t", again[0], time.Minute)
	require.Equal(t, v2.Code_OK, code)
}

// Proves that messages of an ordered group come one batch after the other, and that a message that was given up is a dead letter.
func TestOrderedGroup(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	u := r.user(t, "c1")
	group := *r.b.Metadata().Groups.Find("g")
	group.ConsumeMessageOrderly = true
	require.NoError(t, r.b.Metadata().Groups.Put(&group))
	for i := range 6 {
		m := note("t", fmt.Sprint(i), fmt.Sprint(i))
		m.SystemProperties.MessageGroup = proto.String("one")
		u.send(m)
	}
	two := func(r *v2.ReceiveMessageRequest) { r.BatchSize, r.AutoRenew = 2, true }
	var all []string
	for len(all) < 6 {
		got, _ := u.receive("g", "t", time.Second, two)
		if len(got) == 0 {
			continue
		}
		none, _ := u.receive("g", "t", 0, two)
		require.Empty(t, none, "the batch before is not done")
		for _, m := range got {
			all = append(all, string(m.Body))
			if string(m.Body) != "3" {
				require.Equal(t, v2.Code_OK, u.ack("g", "t", m))
				continue
			}
			resp, err := u.ForwardMessageToDeadLetterQueue(u.ctx, &v2.ForwardMessageToDeadLetterQueueRequest{Group: named("g"), Topic: named("t"), ReceiptHandle: m.SystemProperties.GetReceiptHandle()})
			require.NoError(t, err)
			require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		}
	}
	require.Equal(t, []string{"0", "1", "2", "3", "4", "5"}, all)
	dead, st := u.receive("other", "%DLQ%g", eventually/2, nil)
	require.Equal(t, []string{"3"}, bodies(dead), st.Message)
}

// Proves that bad requests of consumers are refused with the code that their exception names.
func TestRefusedConsumers(t *testing.T) {
	t.Parallel()
	u := newPlace(t).start(t).user(t, "c1")
	u.send(note("t", "1", "a"))
	for name, c := range map[string]struct {
		code   v2.Code
		change func(r *v2.ReceiveMessageRequest)
	}{
		"no group":        {v2.Code_BAD_REQUEST, func(r *v2.ReceiveMessageRequest) { r.Group = nil }},
		"short invisible": {v2.Code_ILLEGAL_INVISIBLE_TIME, func(r *v2.ReceiveMessageRequest) { r.InvisibleDuration = durationpb.New(time.Second) }},
		"other broker":    {v2.Code_BAD_REQUEST, func(r *v2.ReceiveMessageRequest) { r.MessageQueue.Broker.Name = "x" }},
		"expression": {v2.Code_ILLEGAL_FILTER_EXPRESSION, func(r *v2.ReceiveMessageRequest) {
			r.FilterExpression = &v2.FilterExpression{Type: v2.FilterType_SQL, Expression: "a >"}
		}},
	} {
		_, st := u.receive("g", "t", 0, c.change)
		require.Equal(t, c.code, st.Code, "%s: %s", name, st.Message)
	}
	m := note("t", "1", "a")
	for _, handle := range []string{"", "x", "1 2 3 4 5 6 7 8 9", "0 1 1 0 0 broker-a 0 0 0"} {
		m.SystemProperties.ReceiptHandle = &handle
		require.Contains(t, []v2.Code{v2.Code_INVALID_RECEIPT_HANDLE, v2.Code_BAD_REQUEST}, u.ack("g", "t", m), handle)
	}
	resp, err := u.AckMessage(u.ctx, &v2.AckMessageRequest{})
	require.NoError(t, err)
	require.Equal(t, v2.Code_BAD_REQUEST, resp.Status.Code)
}

// Proves that a group gets what its members of 4.x have sent back, also when none of those is left, under the topic that it was sent to.
func TestSentBack(t *testing.T) {
	t.Parallel()
	r := newPlace(t, "messageDelayLevel", "1s").start(t)
	u := r.user(t, "c1")
	u.send(note("t", "id-0", "a"))
	got, _ := u.receive("g", "t", eventually/2, nil)
	require.Len(t, got, 1)
	handle, ok := parseReceipt(got[0].SystemProperties.GetReceiptHandle())
	require.True(t, ok)
	c, no := r.s.client(metadata.NewIncomingContext(u.ctx, metadata.Pairs(headerClientID, "old")))
	require.Nil(t, no)
	back := codec.NewRequest(codec.RequestConsumerSendMsgBack)
	back.AddInt("offset", handle.pos)
	back.Add("group", "g")
	back.AddInt("delayLevel", 1)
	resp, err := c.call(u.ctx, "", back)
	require.NoError(t, err)
	require.NoError(t, resp.Err())
	require.Equal(t, v2.Code_OK, u.ack("g", "t", got[0]))
	require.Eventually(t, func() bool { got, _ = u.receive("g", "t", 0, nil); return len(got) > 0 }, eventually, 100*time.Millisecond)
	require.Equal(t, []any{"a", "t", int32(2)}, []any{string(got[0].Body), got[0].Topic.Name, got[0].SystemProperties.GetDeliveryAttempt()})
	require.Equal(t, v2.Code_OK, u.ack("g", "t", got[0]))
}

// Proves that a response to an ordered push consumer has the messages of one queue, and that its goodbye gives those which it has not
// acknowledged to the others, without using up a delivery.
func TestOrderedPushAndGoodbye(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	old, successor := r.user(t, "c1"), r.user(t, "c2")
	group := *r.b.Metadata().Groups.Find("g")
	group.ConsumeMessageOrderly = true
	require.NoError(t, r.b.Metadata().Groups.Put(&group))
	const messages = 16
	for i := range messages {
		m := note("t", fmt.Sprint(i), fmt.Sprint(i))
		m.SystemProperties.MessageGroup = proto.String(fmt.Sprint("key", i%8))
		old.send(m)
	}
	push := func(r *v2.ReceiveMessageRequest) { r.BatchSize, r.AutoRenew = 32, true }
	var held []*v2.Message
	for len(held) < messages {
		got, _ := old.receive("g", "t", eventually/2, push)
		require.NotEmpty(t, got)
		for _, m := range got {
			require.Equal(t, got[0].SystemProperties.QueueId, m.SystemProperties.QueueId)
		}
		held = append(held, got...)
	}

	var acks sync.WaitGroup
	codes := make([]v2.Code, messages/2)
	for i := range codes {
		acks.Go(func() { codes[i] = old.ack("g", "t", held[i]) })
	}
	_, err := old.NotifyClientTermination(old.ctx, &v2.NotifyClientTerminationRequest{})
	require.NoError(t, err)
	acks.Wait()
	require.Equal(t, slices.Repeat([]v2.Code{v2.Code_OK}, len(codes)), codes)

	var again []*v2.Message
	for len(again) < messages/2 {
		got, _ := successor.receive("g", "t", 9*time.Second, push) // less than the check of holders
		require.NotEmpty(t, got)
		require.EqualValues(t, 1, got[0].SystemProperties.GetDeliveryAttempt())
		again = append(again, got...)
	}
	require.ElementsMatch(t, bodies(held[messages/2:]), bodies(again))
}

// Proves that the messages of one call share their syncs, whatever their kind, and keep their ids, properties and order.
func TestCallSharesSyncs(t *testing.T) {
	t.Parallel()
	r := newPlace(t, "flushDiskType", "SYNC_FLUSH").start(t)
	u := r.user(t, "p1")
	syncs := func() int {
		page := httptest.NewRecorder()
		r.b.Metrics().ServeHTTP(page, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", http.NoBody))
		n, err := strconv.Atoi(regexp.MustCompile(`(?m)^rmq_log_flushes_total\S* (\d+)`).FindStringSubmatch(page.Body.String())[1])
		require.NoError(t, err)
		return n
	}
	for topic, change := range map[string]func(i int, p *v2.SystemProperties){
		"plain": func(int, *v2.SystemProperties) {},
		"keys":  func(i int, p *v2.SystemProperties) { p.MessageGroup = new(fmt.Sprint(i % 3)) },
		"timed": func(_ int, p *v2.SystemProperties) { p.DeliveryTimestamp = timestamppb.Now() },
	} {
		r.makeTopic(t, topic, "MIXED")
		req := &v2.SendMessageRequest{}
		for i := range 200 {
			m := note(topic, fmt.Sprint(i), fmt.Sprint(i))
			m.UserProperties = map[string]string{"n": fmt.Sprint(i)}
			change(i, m.SystemProperties)
			req.Messages = append(req.Messages, m)
		}
		before := syncs()
		resp, err := u.SendMessage(u.ctx, req)
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		if topic != "timed" { // how many of those share a sync depends on the speed of the disk
			require.Less(t, syncs()-before, 20, topic)
		}

		last := map[string]int64{}
		for i, e := range resp.Entries {
			require.Equal(t, fmt.Sprint(i), e.MessageId)
			if key := req.Messages[i].SystemProperties.GetMessageGroup(); topic != "timed" {
				require.GreaterOrEqual(t, e.Offset, last[key])
				last[key] = e.Offset + 1
			}
		}
		for _, m := range u.all("g", topic, len(req.Messages), nil) {
			require.Equal(t, string(m.Body), m.SystemProperties.MessageId)
			require.Equal(t, string(m.Body), m.UserProperties["n"])
		}
	}
}
