package produce

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Properties of requests and replies.
const (
	propReplyTo   = "REPLY_TO_CLIENT" // id of the client that waits for the reply
	propReplyTime = "PUSH_REPLY_TIME" // when the broker passed it on, in milliseconds
)

const (
	replyWait     = 2800 * time.Millisecond // for the requester to take a reply; stock clients give up at 3 s
	maxReplies    = 4096                    // on their way to requesters
	replyNeighbor = 5 * time.Second         // how long the list of other brokers is cached
	maxRequesters = 10_000                  // whose broker is cached
)

// replies hands the replies to request messages to the clients that sent the requests
// (org.apache.rocketmq.broker.processor.ReplyMessageProcessor). A requester may be connected to another broker than the
// one that gets the reply. Unlike Apache, this broker then searches for it. Replies are not stored. Safe for concurrent
// use.
type replies struct {
	svc   *Service
	slots chan struct{} // one element for each reply under way

	mu     sync.Mutex
	client *remoting.Client  // nil until a requester is looked for
	others []string          // addresses of the other brokers of the cluster
	asked  time.Time         // when others was last requested
	at     map[string]string // address of the broker at which a requester was last found, by client id
	closed bool
}

func newReplies(svc *Service) *replies {
	return &replies{
		svc:   svc,
		slots: make(chan struct{}, maxReplies),
		at:    map[string]string{},
	}
}

// serve takes a reply (324, 325). It runs on the reader of the connection, so it leaves the work to a goroutine.
func (r *replies) serve(cs *sendConn, req *codec.Command) {
	var h codec.SendHeader
	if err := codec.ParseSendHeader(req, &h); err != nil {
		no := reject.New(protocol.ResponseSystemError, err.Error())
		r.svc.refuseSend(cs, req, no)
		return
	}
	cs.dropClaimedHost(req, &h)

	select {
	case r.slots <- struct{}{}:
	default:
		remark := fmt.Sprintf(
			"[OVERLOAD]system busy, start flow control for a while: %d replies wait for their requesters", maxReplies)
		r.svc.refuseSend(cs, req, reject.New(protocol.ResponseSystemBusy, remark))
		return
	}

	// req points into the read buffer of the connection, so the goroutine needs a copy.
	own := req.Clone()
	ok := r.svc.Tasks.TryGo("reply", func(ctx context.Context) error {
		defer func() { <-r.slots }()
		r.deliver(ctx, cs, own)
		return nil
	})
	if !ok {
		<-r.slots
		r.svc.refuseSend(cs, req, reject.New(protocol.ResponseSystemError, "the broker is shutting down"))
	}
}

// deliver pushes a reply to its requester and answers the sender.
func (r *replies) deliver(ctx context.Context, cs *sendConn, req *codec.Command) {
	ctx, cancel := context.WithTimeout(ctx, replyWait)
	defer cancel()

	// Parse again, because the fields of a header point into its request.
	var h codec.SendHeader
	err := codec.ParseSendHeader(req, &h)
	if err == nil {
		err = r.push(ctx, cs, req, &h)
	}
	if err != nil {
		no := reject.New(protocol.ResponseSystemError, err.Error())
		r.svc.refuseSend(cs, req, no)
		return
	}
	if !req.IsOneway() {
		resp := codec.SendResponse{
			MsgID:    []byte("0"),
			Region:   r.svc.region,
			TraceOff: r.svc.traceOff,
		}
		c := cs.Wire
		answer := codec.AppendSendResponse(c.Begin(), req.Opaque, req.Serialize, protocol.ResponseSuccess, "", &resp)
		c.End(answer)
	}
}

// push gives the reply to the client that waits for it, here or at another broker.
func (r *replies) push(
	ctx context.Context,
	cs *sendConn,
	req *codec.Command,
	h *codec.SendHeader,
) error {
	to := string(message.Properties(h.Properties).Get(propReplyTo))
	if to == "" {
		return errors.New("reply message properties[REPLY_TO_CLIENT] is null")
	}
	ch := r.svc.clients.Producers.Client(to)
	if ch == nil {
		// A reply is passed on only once, so that it cannot circle between brokers.
		if len(h.ForwardedFor) == 0 && r.elsewhere(ctx, cs, req, to) {
			return nil
		}
		return fmt.Errorf(
			"push reply message fail, channel of <%s> not found: the client that sent the request is not connected", to)
	}

	// Copy the properties one by one, because older clients do not terminate the last one.
	now := r.svc.Clock().UnixMilli()
	props := message.AppendPropertiesWithout[[]byte](nil, h.Properties, propReplyTime)
	props = message.AppendProperty(props, propReplyTime, strconv.FormatInt(now, 10))
	push := codec.RequestWith(codec.RequestPushReplyMessageToClient, codec.PushReplyHeader{
		ProducerGroup:         string(h.ProducerGroup),
		Topic:                 string(h.Topic),
		DefaultTopic:          string(h.DefaultTopic),
		DefaultTopicQueueNums: h.DefaultTopicQueueNums,
		QueueID:               h.QueueID,
		SysFlag:               h.SysFlag,
		BornTimestamp:         h.BornMillis,
		Flag:                  h.Flag,
		Properties:            string(props),
		ReconsumeTimes:        &h.ReconsumeTimes,
		UnitMode:              h.UnitMode,
		BornHost:              cs.sender(h).String(),
		StoreHost:             r.svc.StoreHost.String(),
		StoreTimestamp:        now,
	})
	push.Body = req.Body

	resp, err := ch.Conn.Call(ctx, push)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return fmt.Errorf("push reply message to <%s> fail: %w", to, err)
	}
	return nil
}

// elsewhere has another broker of the cluster push the reply, and reports whether one did.
func (r *replies) elsewhere(ctx context.Context, cs *sendConn, req *codec.Command, to string) bool {
	client, addrs := r.neighbors(ctx, to)
	if client == nil {
		return false
	}
	next := codec.NewRequest(codec.RequestCode(req.Code))
	for _, f := range req.Ext {
		next.AddBytes(string(f.Key), f.Value)
	}
	next.Add(codec.ExtForwardedFor, cs.Peer.String())
	next.Body = req.Body

	// Try one broker after the other: a client that is connected to several must not get the reply from each.
	for _, addr := range addrs {
		resp, err := client.Call(ctx, addr, next)
		if err == nil && protocol.ResponseCode(resp.Code) == protocol.ResponseSuccess {
			r.mu.Lock()
			if len(r.at) >= maxRequesters {
				clear(r.at)
			}
			r.at[to] = addr
			r.mu.Unlock()
			return true
		}
		if ctx.Err() != nil {
			return false
		}
	}
	return false
}

// neighbors returns a client and the addresses of the other brokers, first the one where the requester was last found.
func (r *replies) neighbors(ctx context.Context, to string) (*remoting.Client, []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.svc.Conf()
	if r.closed || len(c.NamesrvAddr) == 0 {
		return nil, nil
	}

	if r.client == nil {
		client, err := remoting.NewClient(context.WithoutCancel(ctx), remoting.ClientOptions{
			Name:        "replies",
			DialTimeout: env.LeaderDial,
			Dialer:      r.svc.Dialer(),
			TLS:         r.svc.TLS.Client,
			Credentials: r.svc.Conf().Node(),
			Logger:      r.svc.Log,
		})
		if err != nil {
			r.svc.Log.Error("replies are not passed on to other brokers", "err", err)
			return nil, nil
		}
		r.client = client
	}

	// If the name servers do not answer, the old list serves for another period.
	if time.Since(r.asked) > replyNeighbor {
		r.asked = time.Now()
		if others, err := r.askNeighbors(ctx, c); err == nil {
			r.others = others
		}
	}

	addrs := slices.Clone(r.others)
	if last := r.at[to]; last != "" {
		rest := slices.DeleteFunc(addrs, func(a string) bool {
			return a == last
		})
		addrs = append([]string{last}, rest...)
	}
	return r.client, addrs
}

// askNeighbors gets the other brokers of this cluster from the name servers. It is called with mu held, because every
// goroutine that waits for mu needs the result.
func (r *replies) askNeighbors(ctx context.Context, c *conf.Config) (others []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, replyWait/4)
	defer cancel()
	for _, ns := range c.NamesrvAddr {
		req := codec.NewRequest(codec.RequestGetBrokerClusterInfo)
		var resp *codec.Command
		resp, err = r.client.Call(ctx, ns, req)
		if err != nil {
			continue
		}
		var info protocol.ClusterInfo
		if err = codec.DecodeBody(resp.Body, &info); err != nil {
			continue
		}

		own := c.Address(c.BrokerIP1, c.ListenPort)
		for _, name := range info.ClusterAddrTable[c.BrokerClusterName] {
			for _, addr := range info.BrokerAddrTable[name].BrokerAddrs {
				if addr != own {
					others = append(others, addr)
				}
			}
		}
		slices.Sort(others)
		return slices.Compact(others), nil
	}
	return nil, err
}

func (r *replies) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	if r.client == nil {
		return nil
	}
	return r.client.Close()
}
