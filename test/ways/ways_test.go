package ways

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication/modes"
)

const patience = time.Minute

// note is a message as an application sees it.
type note struct {
	body, tag, colour string
	keys              []string
	group, lite       string // its message group; its lite topic
	priority          int32  // from 1 on; 0: none
	at                time.Time
}

// delivery is a message that a consumer has received.
type delivery struct {
	note
	topic   string // as the application names it
	broker  string
	queue   int32
	attempt int32
	ack     func()
	fail    func() // it comes again at once, or becomes a dead letter
}

// producer is a way to send.
type producer interface {
	send(batch ...note)
	begin(n note) (end func(commit bool))
}

// wish is what a consumer subscribes to. Its names are the application's, without a namespace.
type wish struct {
	group, topic string
	tags, sql    string
	lite         string
	ordered      bool
}

// consumer is a way to receive. It returns up to n messages of one broker, or nothing after a short wait.
type consumer func(n int32) []delivery

// The ways in.
const (
	pull    = "remoting pull"
	pop     = "remoting pop"
	viaGRPC = "gRPC"
)

var ways = map[string]func(c *cell, w wish) consumer{pull: pulling, pop: popping, viaGRPC: receiving}

// empty has the reason for each cell that is not run.
var empty = map[[2]string]string{
	{"lite", pull}: "a pull names a queue, and a lite topic is not one",
}

// Proves each feature through each way in, in each setting. Every cell sends over both protocols.
func TestWays(t *testing.T) {
	for _, s := range settings {
		t.Run(s.name, func(t *testing.T) {
			if !s.often {
				labtest.Long(t)
			}
			s.run(t)
		})
	}
}

// Proves the same in each replication mode that no setting has.
func TestWaysInOtherModes(t *testing.T) {
	labtest.Long(t)
	for _, mode := range modes.Names() {
		if !slices.ContainsFunc(settings, func(s setting) bool { return s.mode == mode }) {
			t.Run(mode, setting{mode: mode}.run)
		}
	}
}

func (s setting) run(t *testing.T) {
	t.Parallel()
	c := s.start(t)

	// The cells mostly wait, so many run at once, whatever -parallel allows. With all at once on a busy machine,
	// their TLS handshakes would outlast the time limits between brokers.
	var cells sync.WaitGroup
	running := make(chan struct{}, 12)
	start := func(name string) {
		for way := range ways {
			if why := empty[[2]string{name, way}]; why != "" {
				t.Logf("%s, %s: not run: %s", way, name, why)
				continue
			}
			running <- struct{}{}
			cells.Go(func() {
				defer func() { <-running }()
				t.Run(way+"/"+name, func(t *testing.T) { features[name](c.cell(t, way, name)) })
			})
			if s.bucket && name == "transaction" {
				cells.Wait()
			}
		}
	}

	// Lite topics, and the index that recognises a repeated commit, have only the disk. Other cells would push their messages from it.
	start("lite")
	if s.bucket {
		cells.Wait()
	}
	start("transaction")
	for name := range features {
		if name != "lite" && name != "transaction" {
			start(name)
		}
	}
	cells.Wait()
}

// cell is one feature through one way in one cluster, with a topic and a group of its own.
type cell struct {
	*cluster
	t   *testing.T
	ctx context.Context
	way string
	wish
	created string // the group of the last call of create
}

func (c *cluster) cell(t *testing.T, way, feature string) *cell {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	name := strings.NewReplacer(" ", "_").Replace(feature + "-" + way)
	return &cell{cluster: c, t: t, ctx: ctx, way: way, wish: wish{group: "g-" + name, topic: name}}
}

// create creates the topic and the group at their brokers, and waits for the route. kind is the type of the topic, or "".
func (c *cell) create(kind string) {
	c.t.Helper()
	group := protocol.NewSubscriptionGroupConfig(c.stored(c.group))
	c.created = c.group
	group.RetryMaxTimes = 1
	group.ConsumeMessageOrderly = c.ordered
	if c.lite != "" {
		group.Attributes = map[string]string{"+" + codec.AttrLiteTopic: c.stored(c.topic)}
	}
	attributes := ""
	if kind != "" {
		attributes = "+message.type=" + kind
	}
	for _, b := range c.holders {
		require.NoError(c.t, c.admin.CreateGroup(c.ctx, b.leader, group))
		require.NoError(c.t, c.admin.CreateTopic(c.ctx, b.leader, protocol.NewTopicConfig(c.stored(c.topic), 4), attributes))
	}
	c.eventually("the topic has its route, and all nodes have it", func() bool {
		route, err := c.admin.Route(c.ctx, c.stored(c.topic))
		return err == nil && len(route.QueueDatas) == len(c.holders) && c.allHave(c.stored(c.topic))
	})
}

func (c *cell) eventually(what string, ok func() bool) {
	c.t.Helper()
	labtest.Eventually(c.t, patience, what, ok)
}

// producers returns a producer of each protocol, by a name that the bodies of its messages begin with.
func (c *cell) producers() map[string]producer {
	return map[string]producer{"r": remotingProducer{c}, "g": newGRPCProducer(c)}
}

// sendEach sends the messages one by one through each producer, and returns all that were sent.
func (c *cell) sendEach(notes ...note) (sent []note) {
	for name, p := range c.producers() {
		for _, n := range notes {
			n.body = name + n.body
			p.send(n)
			sent = append(sent, n)
		}
	}
	return sent
}

func (c *cell) consumer() consumer {
	if c.bucket && c.lite == "" {
		// A new group would skip messages that are in the bucket already.
		if c.group != c.created {
			require.NoError(c.t, c.admin.CreateGroup(c.ctx, c.holders[0].leader, protocol.NewSubscriptionGroupConfig(c.group)))
		}
		_, err := c.admin.ResetOffsets(c.ctx, c.topic, c.group, time.UnixMilli(1), true)
		require.NoError(c.t, err)
	}
	return ways[c.way](c, c.wish)
}

// next returns the next messages, one to n of them.
func (c *cell) next(receive consumer, n int32) []delivery {
	c.t.Helper()
	if c.bucket && c.lite == "" { // lite topics have only the disk
		c.evict()
	}
	for {
		if got := receive(n); len(got) > 0 {
			return got
		}
		require.NoError(c.t, c.ctx.Err(), "no message has come")
	}
}

// evict fills the log until all messages so far are only in the bucket.
func (c *cell) evict() {
	c.t.Helper()
	padding := *c
	padding.wish = wish{topic: "padding", group: "padding"}
	c.padded.Do(func() { padding.create("") })
	position := func(key string) int64 {
		info, err := c.admin.RuntimeInfo(c.ctx, c.holders[0].leader)
		require.NoError(c.t, err)
		pos, err := strconv.ParseInt(info[key], 10, 64)
		require.NoError(c.t, err)
		return pos
	}
	end := position("commitLogMaxOffset")
	c.eventually("the messages have left the disk", func() bool {
		// Padding that outruns the upload would make each wait longer than the one before.
		if position("tierBehindBytes") < 64<<10 {
			remotingProducer{&padding}.send(note{body: strings.Repeat(".", 3000)})
		} else {
			time.Sleep(10 * time.Millisecond) // these polls are costly, and compete with the upload
		}
		return position("commitLogMinOffset") >= end
	})
}

// expect receives and acknowledges until the messages have come, each once and as it was sent, and returns them in that order.
func (c *cell) expect(receive consumer, want []note) (all []delivery) {
	c.t.Helper()
	var got []note
	for len(got) < len(want) {
		for _, d := range c.next(receive, 32) {
			require.Equal(c.t, c.topic, d.topic)
			d.ack()
			all = append(all, d)
			got = append(got, d.note)
		}
	}
	require.ElementsMatch(c.t, texts(want), texts(got))
	require.Empty(c.t, receive(32), "more has come than was sent")
	return all
}

// texts returns notes in a form that can be compared.
func texts(notes []note) (all []string) {
	for _, n := range notes {
		at := n.at.UnixMilli()
		n.at = time.Time{}
		all = append(all, fmt.Sprintf("%q at %d", fmt.Sprintf("%+v", n), at))
	}
	return all
}

// only returns the notes that match.
func only(notes []note, match func(n note) bool) []note {
	return slices.DeleteFunc(slices.Clone(notes), func(n note) bool { return !match(n) })
}
