package broker

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// fieldNames are the names of all header fields that the protocol has.
func fieldNames(t *testing.T) []string {
	t.Helper()
	names := map[string]bool{}
	for _, dir := range []string{"*/*", "*/*/*", "../wire/codec"} {
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		require.NoError(t, err)
		for _, name := range files {
			text, err := os.ReadFile(name)
			require.NoError(t, err)
			for _, m := range regexp.MustCompile("`ext:\"([A-Za-z_0-9]+)").FindAllSubmatch(text, -1) {
				names[string(m[1])] = true
			}
		}
	}
	for _, name := range []string{"suspendTimeoutMillis", "maxMsgNums", "maxMsgBytes", "queueOffset", "subscription", "subVersion", "expressionType", "batch"} {
		names[name] = true
	}
	for c := 'a'; c <= 'n'; c++ {
		names[string(c)] = true
	}
	require.Greater(t, len(names), 100)
	return slices.Sorted(maps.Keys(names))
}

// texts are fields that name things that exist, so that a request gets as far as its numbers.
var texts = map[string]string{
	"topic": "T", "b": "T", "consumerGroup": "G", "group": "G", "groupName": "G", "producerGroup": "G", "a": "G", "srcGroup": "G", "destGroup": "H",
	"defaultTopic": "TBW102", "c": "TBW102", "clientId": "c", "clientID": "c", "subscription": "*", "topicFilterType": "SINGLE_TAG", "key": "k", "originTopic": "T",
	"statsName": "TOPIC_PUT_NUMS", "statsKey": "T", "i": "", "properties": "", "n": "broker-a", "bname": "broker-a", "brokerName": "broker-a",
}

// numbers are bad values of a number.
var numbers = []string{"-1", "0", "1", "-2147483648", "2147483647", "65535", "-9223372036854775808", "9223372036854775807", "1e9", "x", ""}

// bodies are bad bodies, those of heartbeats, locks, topics and groups among them.
var bodies = []string{
	"", "null", "[]", "{}", "[null]", "{", "\x00\xff",
	`{"clientID":"c","consumerDataSet":[null,{"groupName":"G","subscriptionDataSet":[null,{"topic":null},{"topic":"T","codeSet":[null]}]}],"producerDataSet":[null]}`,
	`{"clientId":"c","consumerGroup":"G","mqSet":[null,{"topic":null,"queueId":-9},{"topic":"T","queueId":2147483647}]}`,
	`{"topicConfigList":[null],"groupConfigList":[null],"topicConfigTable":{"T":null},"subscriptionGroupTable":{"G":null},"subscriptionData":null,"offsetTable":{"T@G":null}}`,
	`{"topicConfigList":[{"topicName":"B","readQueueNums":-1,"writeQueueNums":2147483647,"perm":-1}],"groupConfigList":[{"groupName":"B","retryQueueNums":-1}]}`,
	`{"groupName":"G","retryQueueNums":65535,"retryMaxTimes":-2147483648,"brokerId":-1,"whichBrokerWhenConsumeSlowly":-9223372036854775808}`,
	`{"offsets":[{"group":"G","topic":"T","queueId":-1,"offset":-5,"age":-1},null]}`,
}

// Proves that no request, whatever its header and body say, ends the broker or meets a fault of it: every one is answered.
func TestBadRequests(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	b := startBroker(t, Options{Settings: settings(t, "/store", "messageDelayLevel=1s 1h"), FS: vfstest.NewHeap()})
	p := connect(t, b)
	names := fieldNames(t)
	var codes []codec.RequestCode
	b.mux.Routes.Each(func(code codec.RequestCode, _ *rpc.Route) { codes = append(codes, code) })
	codes = append(codes, -1, 0, 511, 512, 1<<31-1, -1<<31)
	slices.Sort(codes)
	texts := maps.Clone(texts)
	refill := func() {
		p.call(pullRequest("G", texts["topic"], 0, 0, "*", 0))
		p.call(sendRequest(texts["topic"], 0, "x", "KEYS", "k"))
		p.dispatched()
	}
	// Requests wait in reqs, so that many are on their way at once: one by one each would wait for the scheduler of a busy machine.
	var reqs []*codec.Command
	ask := func(code codec.RequestCode, body string, field func(name string) (string, bool)) {
		req := codec.NewRequest(code)
		req.Ext = make([]codec.Field, 0, len(names)) // there are some ten thousand requests
		for _, name := range names {
			if v, ok := field(name); ok {
				req.Add(name, v)
			}
		}
		req.Body = []byte(body)
		if code == codec.RequestEndTransaction { // an outcome that is not known yet gets no answer
			require.NoError(t, p.conn.Oneway(req))
			req = codec.NewRequest(codec.RequestGetBrokerRuntimeInfo)
		}
		reqs = append(reqs, req)
	}
	answered := func() {
		t.Helper()
		before := b.mux.Server.Stats().Panics
		var wg sync.WaitGroup
		for part := range slices.Chunk(reqs, (len(reqs)+15)/16) {
			wg.Go(func() {
				for _, req := range part {
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					_, err := p.conn.Call(ctx, req)
					cancel()
					if err != nil {
						t.Errorf("%s, header %s, body %q: %v", codec.RequestCode(req.Code), req.Ext, req.Body, err)
					}
				}
			})
		}
		wg.Wait()
		if b.mux.Server.Stats().Panics != before {
			for _, req := range reqs { // one of them, most likely
				if before = b.mux.Server.Stats().Panics; p.call(req) != nil && b.mux.Server.Stats().Panics != before {
					t.Errorf("%s met a fault, header %s, body %q", codec.RequestCode(req.Code), req.Ext, req.Body)
				}
			}
			t.Fatalf("%d faults by now", b.mux.Server.Stats().Panics)
		}
		reqs = reqs[:0]
	}
	for _, code := range codes {
		// A client that has sent a heartbeat, and no other for two minutes, is hung up on: all codes may take longer.
		require.NoError(t, p.conn.Close())
		p = connect(t, b)
		texts["topic"] = fmt.Sprintf("T%d", code) // an earlier request may have removed the last one
		texts["b"] = texts["topic"]
		refill()
		for _, body := range bodies {
			ask(code, body, func(string) (string, bool) { return "", false })
		}
		answered()
		for _, number := range numbers {
			refill()
			for _, body := range []string{"", bodies[7]} {
				ask(code, body, func(name string) (string, bool) { // things that exist, bad numbers
					if text, ok := texts[name]; ok {
						return text, true
					}
					return number, name != "suspendTimeoutMillis"
				})
			}
			ask(code, "", func(name string) (string, bool) { return number, name != "suspendTimeoutMillis" })
			for _, bad := range names {
				if !slices.Contains([]string{"-1", "2147483647", "-9223372036854775808"}, number) {
					break
				}
				ask(code, "", func(name string) (string, bool) {
					if text, ok := texts[name]; ok && name != bad {
						return text, true
					}
					if name == bad {
						return number, name != "suspendTimeoutMillis"
					}
					return "0", true
				})
			}
			answered()
		}
	}
}

// Proves that a fault costs the request that meets it, wherever it is served: the others are answered, and it is counted.
func TestPanicCostsOneRequest(t *testing.T) {
	b, err := New(Options{Settings: settings(t, t.TempDir()), Intercept: func(_ *remoting.Conn, req *codec.Command) *codec.Command {
		if req.GetString("fail") != "" {
			panic("on the reader")
		}
		return nil
	}})
	require.NoError(t, err)
	b.mux.Routes.Find(int32(codec.RequestGetBrokerConfig)).Process = func(*remoting.Conn, *codec.Command) *codec.Command {
		panic("on a worker")
	}
	require.NoError(t, b.Start(t.Context()))
	defer func() { require.NoError(t, stopBroker(b)) }()
	p := connect(t, b)
	for i, req := range []*codec.Command{
		with(sendRequest("T", 0, "x"), "fail", "1"), with(pullRequest("G", "T", 0, 0, "*", 0), "fail", "1"),
		request(codec.RequestGetBrokerConfig),
	} {
		require.Contains(t, p.require(p.call(req), protocol.ResponseSystemError), "hit a bug", fmt.Sprint(i))
		require.EqualValues(t, i+1, b.mux.Server.Stats().Panics)
		p.send("T", 0, "good")
	}
}
