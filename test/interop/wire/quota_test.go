//go:build interop

package wire

import (
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
)

const (
	quotaWarmUp = 3 * time.Second // uses up the burst
	quotaSpan   = 30 * time.Second
	quotaError  = 0.05 // of a rate over quotaSpan
)

// TestQuotas proves that unmodified Java clients of both protocols keep to a quota without an error.
func TestQuotas(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: it measures rates for half a minute")
	}
	// A JVM that starts takes the CPU from the others, and a case that measures mostly waits. So the cases start a few at a
	// time, whatever -parallel allows. Each then calls ready, which returns when all have started.
	cases := map[string]func(t *testing.T, ready func()){
		"send":             quotaSend,
		"send by follower": quotaSendByFollower,
		"send by gRPC":     quotaSendByGRPC,
		"receive":          quotaReceive,
		"receive by gRPC":  quotaReceiveByGRPC,
		"large message":    quotaLargeMessage,
		"raised":           quotaRaised,
		"store at Apache":  quotaStoreAtApache,
	}
	var all, starting sync.WaitGroup
	starting.Add(len(cases))
	turns := make(chan struct{}, 3)
	for name, run := range cases {
		all.Go(func() {
			turns <- struct{}{}
			started := sync.OnceFunc(func() {
				<-turns
				starting.Done()
			})
			defer started() // it has failed before, or -run leaves it out
			t.Run(name, func(t *testing.T) {
				run(t, func() {
					started()
					starting.Wait()
				})
			})
		})
	}
	all.Wait()
}

// mustAdmin runs our mqadmin for the cluster, with the words of line.
func mustAdmin(t *testing.T, namesrv, line string) string {
	t.Helper()
	out, err := ourAdmin(t, namesrv, append(strings.Fields(line), "-c", "DefaultCluster")...)
	require.NoError(t, err)
	return out
}

// quotaServer starts a broker, and returns the address of its metrics too.
func quotaServer(t *testing.T) (s *server5, metrics string) {
	t.Helper()
	port := strconv.Itoa(ports(t, 1))
	s = ourServer5(t, "httpPort="+port)
	awaitRoute(t, s.namesrv, s.broker)
	return s, "http://127.0.0.1:" + port + "/metrics"
}

// metricSum adds up the samples whose lines match a pattern.
func metricSum(t *testing.T, url, pattern string) (sum float64) {
	t.Helper()
	resp, err := http.Get(url) //nolint:noctx // the test ends it
	require.NoError(t, err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	for _, m := range regexp.MustCompile(`(?m)^`+pattern+`.* (\S+)$`).FindAllSubmatch(page, -1) {
		value, err := strconv.ParseFloat(string(m[1]), 64)
		require.NoError(t, err)
		sum += value
	}
	return sum
}

// requireRate measures how fast count grows.
func requireRate(t *testing.T, want float64, count func() int) {
	t.Helper()
	time.Sleep(quotaWarmUp)
	got := rateOver(quotaSpan, count)
	t.Logf("%.1f msg/s at a quota of %.0f", got, want)
	require.InEpsilon(t, want, got, quotaError)
}

func rateOver(span time.Duration, count func() int) float64 {
	before, began := count(), time.Now()
	time.Sleep(span)
	return float64(count()-before) / time.Since(began).Seconds()
}

// await waits for the n-th line that begins with a word.
func (f *flow) await(t *testing.T, word string, n int) {
	t.Helper()
	labtest.Eventually(t, 2*time.Minute, fmt.Sprintf("%d lines %s", n, word), func() bool { return f.since(word, time.Time{}) >= n })
}

// number returns a field of the response to a line.
func (p *program) number(line, field string) int {
	p.t.Helper()
	n, err := strconv.Atoi(p.do("%s", line)[field])
	require.NoError(p.t, err)
	return n
}

// flood is a run of flow.Flood.
type flood struct{ *flow }

func startFlood(t *testing.T, l line, namesrv string) flood {
	t.Helper()
	mustAdmin(t, namesrv, "updateTopic -t WarmUp")
	f := flood{startFlowWith(t, l, nil, "flow.Flood", namesrv, "WarmUp")}
	f.await(t, "STARTED", 1)
	return f
}

// send starts threads that each send count messages.
func (f flood) send(t *testing.T, topic string, threads, count, bodyBytes int, pause time.Duration) {
	t.Helper()
	_, err := fmt.Fprintln(f.in, topic, threads, count, bodyBytes, pause.Milliseconds())
	require.NoError(t, err)
}

// waits returns the times of the acknowledged sends to a topic, sorted.
func (f flood) waits(topic string) (all []time.Duration) {
	f.each("ACK", func(s said) bool {
		if ms, err := strconv.Atoi(s.fields[1]); err == nil && s.fields[2] == "SEND_OK" && s.fields[3] == topic {
			all = append(all, time.Duration(ms)*time.Millisecond)
		}
		return true
	})
	slices.Sort(all)
	return all
}

func (f flood) failures() (all []string) {
	f.each("ERR", func(s said) bool { all = append(all, strings.Join(s.fields, " ")); return true })
	return all
}

// keepsQuota sends with 8 threads to the topic Limited, whose quota is 200 msg/s.
func (f flood) keepsQuota(t *testing.T) {
	t.Helper()
	f.send(t, "Limited", 8, math.MaxInt32, 100, 0)
	f.await(t, "ACK", 50)
	requireRate(t, 200, func() int { return len(f.waits("Limited")) })
	require.Empty(t, f.failures())
}

const limitTopic = "updateTopic -t Limited -a +quota.send.messages=200"

func quotaSend(t *testing.T, ready func()) {
	s, _ := quotaServer(t)
	mustAdmin(t, s.namesrv, limitTopic)
	f := startFlood(t, client49, s.namesrv)
	ready()
	f.keepsQuota(t)
	require.Regexp(t, `(?m)^topic +Limited +send .* 200 .* 0 +true$`, mustAdmin(t, s.namesrv, "quotaList"))
}

// The route sends the producer to the two followers in turn.
func quotaSendByFollower(t *testing.T, ready func()) {
	g := newLedgerGroup(t, rmq)
	port := strconv.Itoa(ports(t, 1))
	g.nodes[0].stop(t)
	g.more = []string{"httpPort=" + port}
	g.start(t, 0)
	labtest.Eventually(t, time.Minute, "n1 leads", func() bool {
		at := g.leader(t)
		if at != 1 {
			_ = g.c.Admin().TransferLeader(t.Context(), g.nodes[at].addr(), "n1") // repeated until it works
		}
		return at == 1
	})
	mustAdmin(t, g.ns, limitTopic)
	f := startFlood(t, client54, g.ns)
	ready()
	f.keepsQuota(t)

	sent := len(f.waits("Limited"))
	forwarded := metricSum(t, "http://127.0.0.1:"+port+"/metrics", "rmq_sends_forwarded_total")
	require.GreaterOrEqual(t, int(forwarded), sent/3, "the sends have not passed this follower")
	require.Regexp(t, `(?m)^topic +Limited +send +broker-a +`+g.nodes[1].addr()+` +200 .* 0 +true$`, mustAdmin(t, g.ns, "quotaList --limited"))
}

func quotaSendByGRPC(t *testing.T, ready func()) {
	s, metrics := quotaServer(t)
	mustAdmin(t, s.namesrv, limitTopic)
	p := converse(t, "java", languages(t)["java"], s.endpoints, "Limited")
	p.do("send topic=Limited body=first")
	ready()
	p.do("flood topic=Limited body=x threads=8")
	requireRate(t, 200, func() int { return p.number("flooded", "sent") })
	require.Zero(t, metricSum(t, metrics, "rmq_quota_rejected_total"), "the client's retries have hidden rejections")
}

const (
	crowdMembers = 20
	crowdQueues  = 64
	crowdRate    = 50
)

// crowdServer starts a broker with the topic Work and the consumer group Crowd.
func crowdServer(t *testing.T) (s *server5, metrics string) {
	t.Helper()
	s, metrics = quotaServer(t)
	mustAdmin(t, s.namesrv, fmt.Sprintf("updateTopic -t Work -r %d -w %[1]d", crowdQueues))
	mustAdmin(t, s.namesrv, "updateSubGroup -g Crowd")
	return s, metrics
}

func quotaReceive(t *testing.T, ready func()) {
	s, metrics := crowdServer(t)
	f := startFlow(t, client54, "flow.Crowd", s.namesrv, "Work", "Crowd", strconv.Itoa(crowdMembers), strconv.Itoa(crowdQueues))
	f.await(t, "STARTED", 1)
	pulls := func() int { return f.since("PULL", time.Time{}) }
	crowdKeepsQuota(t, s, metrics, ready, pulls, func() (bodies []string) {
		f.each("GOT", func(s said) bool { bodies = append(bodies, s.fields[1]); return true })
		return bodies
	})
}

func quotaReceiveByGRPC(t *testing.T, ready func()) {
	s, metrics := crowdServer(t)
	p := converse(t, "java", languages(t)["java"], s.endpoints, "Work")
	for range crowdMembers {
		p.do("push group=Crowd topic=Work")
		p.do("watch group=Crowd")
	}
	receives := func() int { return p.number("watched", "receives") }
	crowdKeepsQuota(t, s, metrics, ready, receives, func() []string { return p.bodies("Crowd") })
}

// crowdKeepsQuota gives the running members of Crowd a quota and a backlog. reads counts their pulls or pops, and got returns
// the bodies that they have received.
func crowdKeepsQuota(t *testing.T, s *server5, metrics string, ready func(), reads func() int, got func() []string) {
	t.Helper()
	p, err := newClient(t, s.namesrv).NewProducer(client.ProducerOptions{Group: "Writers", Timeout: time.Minute})
	require.NoError(t, err)
	fill := func(from, to int) {
		for n := from; n < to; n++ {
			for q := range int32(crowdQueues) {
				m := &client.Message{Topic: "Work", Body: fmt.Appendf(nil, "%d/%d", q, n)}
				_, err := p.Send(t.Context(), m, client.ToQueue(client.MessageQueue{Topic: "Work", BrokerName: "broker-a", QueueID: q}))
				require.NoError(t, err)
			}
		}
	}
	// A first message ends the long polls of members that have lost the queue since, and would discard what they get.
	fill(0, 1)
	labtest.Eventually(t, time.Minute, "a message of each queue", func() bool { return len(got()) >= crowdQueues })
	mustAdmin(t, s.namesrv, fmt.Sprintf("updateSubGroup -g Crowd --attributes +quota.receive.messages=%d", crowdRate))
	ready()
	fill(1, 50)

	requests, before := reads(), len(got())
	requireRate(t, crowdRate, func() int { return len(got()) })
	requests = reads() - requests
	bodies := got()

	byQueue := map[string]int{}
	for _, body := range bodies[before:] {
		queue, _, _ := strings.Cut(body, "/")
		byQueue[queue]++
	}
	shares := slices.Sorted(maps.Values(byQueue))
	messages := len(bodies) - before
	t.Logf("%d messages in %d requests; %d queues got %d to %d", messages, requests, len(shares), shares[0], shares[len(shares)-1])
	require.Len(t, shares, crowdQueues, "a queue starves")
	require.GreaterOrEqual(t, shares[0], messages/crowdQueues/4, "a queue starves")
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(bodies))), len(bodies), "messages came twice")
	require.Positive(t, requests)
	require.Less(t, requests, 2*messages, "a busy loop")
	require.Zero(t, metricSum(t, metrics, "rmq_quota_rejected_total"))
}

// A message of 40 s of both quotas is sent and received. Its debt delays the next one, and does not fail it.
func quotaLargeMessage(t *testing.T, ready func()) {
	s, _ := quotaServer(t)
	mustAdmin(t, s.namesrv, "updateTopic -t Large -a +quota.send.bytes=100KiB")
	mustAdmin(t, s.namesrv, "updateSubGroup -g Slow --attributes +quota.receive.bytes=100KiB")
	f := startFlood(t, client54, s.namesrv)
	r := startReader(t, client54, s.namesrv, "Large", "Slow")
	ready()
	f.send(t, "Large", 1, 1, 4<<20, 0)
	f.await(t, "ACK", 1)
	t.Logf("4 MiB were acknowledged after %v", f.waits("Large"))

	f.send(t, "Large", 1, 1, 100, 0)
	f.await(t, "ACK", 2)
	require.Greater(t, f.waits("Large")[0], time.Second/2)
	mustAdmin(t, s.namesrv, "updateTopic -t Large -a +quota.send.bytes=100MiB")
	f.send(t, "Large", 1, 1, 100, 0)
	f.await(t, "ACK", 3)
	require.Empty(t, f.failures())

	r.await(t, "GOT", 1)
	mustAdmin(t, s.namesrv, "updateSubGroup -g Slow --attributes -quota.receive.bytes")
	r.await(t, "GOT", 2)
}

// One producer has one connection for both topics. Only the limited one waits, and only until its quota is raised.
func quotaRaised(t *testing.T, ready func()) {
	s, _ := quotaServer(t)
	mustAdmin(t, s.namesrv, "updateTopic -t Limited -a +quota.send.messages=16")
	mustAdmin(t, s.namesrv, "updateTopic -t Free")
	f := startFlood(t, client54, s.namesrv)
	ready()
	f.send(t, "Limited", 8, math.MaxInt32, 100, 0)
	f.send(t, "Free", 1, 300, 100, 50*time.Millisecond)
	labtest.Eventually(t, 2*time.Minute, "the sends to Free", func() bool { return len(f.waits("Free")) == 300 })

	free, limited := f.waits("Free"), f.waits("Limited")
	t.Logf("median %v and p90 %v beside a median of %v", free[150], free[270], limited[len(limited)/2])
	require.Greater(t, limited[len(limited)/2], 400*time.Millisecond)
	require.Less(t, free[150], 50*time.Millisecond)

	mustAdmin(t, s.namesrv, limitTopic)
	time.Sleep(time.Second) // responses that already wait keep their times
	got := rateOver(3*time.Second, func() int { return len(f.waits("Limited")) })
	t.Logf("%.1f msg/s a second after the raise from 16 to 200", got)
	require.InEpsilon(t, 200, got, 0.25)
	require.Empty(t, f.failures())
}

// Apache's broker serves a topic and a group that have quotas, and keeps these for the way back. It measures nothing,
// and ends before the others begin to.
func quotaStoreAtApache(t *testing.T, _ func()) {
	ns, store := ourNamesrv(t), t.TempDir()
	c := newClient(t, ns.addr)
	l := &ledger{map[client.MessageQueue][]string{}, map[client.MessageQueue]int64{}}
	b := ourBroker(t, ns.addr, store)
	awaitRoute(t, ns.addr, b.addr)
	mustAdmin(t, ns.addr, "updateTopic -t "+exchangeTopic+" -a +quota.send.messages=2000,+quota.send.bytes=10MiB")
	mustAdmin(t, ns.addr, "updateSubGroup -g "+exchangeGroup+" --attributes +quota.receive.messages=5000")
	mustAdmin(t, ns.addr, "createUser -u etl -p 12345678 --attributes +quota.send.messages=7")
	l.add(t, c, "ours", 50)
	b.stop(t)

	b = apacheBroker(t, ns.addr, store)
	awaitRoute(t, ns.addr, b.addr)
	c = newClient(t, ns.addr)
	l.check(t, c, false)
	l.add(t, c, "apache", 50)
	require.NoError(t, c.Admin().CreateTopic(t.Context(), b.addr, protocol.NewTopicConfig(exchangeTopic, 16), ""))
	require.NotContains(t, mustAdmin(t, ns.addr, "quotaList"), exchangeTopic, "Apache's broker applies no quota")
	_, err := ourAdmin(t, ns.addr, "updateUser", "-b", b.addr, "-u", "etl", "--attributes", "+quota.send.messages=8")
	require.ErrorContains(t, err, "has no quotas")
	b.stop(t)

	b = ourBroker(t, ns.addr, store)
	awaitRoute(t, ns.addr, b.addr)
	l.check(t, newClient(t, ns.addr), false)
	require.Regexp(t, `(?s)group +ExchangeGroup .* 5000 .*topic +Exchange .* 2000 +10485760 .*user +etl .* 7 `, mustAdmin(t, ns.addr, "quotaList"))
}
