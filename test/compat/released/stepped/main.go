// Command stepped writes the sample of a broker whose clock has stepped while messages waited.
//
//	stepped DIR STEP
//
// It leaves the store in DIR/broker, and describes it in DIR/waiting.json. Command released runs it in the tree of a release.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strconv"
	"time"

	"rmq/broker"
	"rmq/internal/base/steady/steadytest"
	"rmq/internal/lab/cluster"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
)

// waiting is the file waiting.json.
type waiting struct {
	Keys   map[string]string `json:"keys"`   // of the broker
	Due    time.Time         `json:"due"`    // by the clock after the step
	Bodies []string          `json:"bodies"` // which the consumer group Newcomers can then pop from the topic Later
}

const delay = 30 * time.Minute

var keys = map[string]string{
	"brokerName": "Sample", "defaultTopicQueueNums": "1",
	"mappedFileSizeCommitLog": "16384", "mappedFileSizeConsumeQueue": "400", "maxHashSlotNum": "50", "maxIndexNum": "100",
	"fileReservedTime": "1000000", "diskMaxUsedSpaceRatio": "95", "cleanFileForciblyEnable": "false",
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: stepped DIR STEP")
	}
	step, err := time.ParseDuration(os.Args[2])
	if err == nil {
		err = run(os.Args[1], step)
	}
	if err != nil {
		log.Fatal("stepped: ", err)
	}
}

// start starts a broker without a fixture, because the trees of the releases have different ones.
func start(dir string, clock func() time.Time) (*broker.Broker, error) {
	first, err := cluster.FreePorts(context.Background(), 4)
	if err != nil {
		return nil, err
	}
	text := fmt.Appendf(nil, "brokerIP1=127.0.0.1\nbindAddress=127.0.0.1\nstorePathRootDir=%s\n", dir)
	text = fmt.Appendf(text, "listenPort=%d\nhaListenPort=%d\n", first+2, first+3)
	for key, value := range keys {
		text = fmt.Appendf(text, "%s=%s\n", key, value)
	}
	s, _, err := broker.LoadConfig(broker.LoadOptions{Text: text, Strict: true, Getenv: func(string) string { return "" }})
	if err != nil {
		return nil, err
	}
	b, err := broker.New(broker.Options{Settings: s, Clock: clock})
	if err != nil {
		return nil, err
	}
	return b, b.Start(context.Background())
}

func run(dir string, step time.Duration) error {
	var clock steadytest.Clock
	b, err := start(dir+"/broker", clock.Now)
	if err != nil {
		return err
	}
	due := clock.Now().Add(step + delay)
	waits := map[string][2]string{
		"invisible": {"KEYS", "any"},
		"delayed":   {"DELAY", "16"}, // 30 minutes
		"timed":     {"TIMER_DELAY_MS", strconv.FormatInt(delay.Milliseconds(), 10)},
	}
	if step > 0 { // otherwise that time has passed
		waits["named"] = [2]string{"TIMER_DELIVER_MS", strconv.FormatInt(due.UnixMilli(), 10)}
	}
	err = send(b.Addr(), due.Add(-delay), waits) // the producer's clock is right already
	clock.Step(step)
	if err := errors.Join(err, b.Shutdown(context.Background())); err != nil {
		return err
	}
	text, err := json.Marshal(waiting{Keys: keys, Due: due, Bodies: slices.Sorted(maps.Keys(waits))})
	if err != nil {
		return err
	}
	return os.WriteFile(dir+"/waiting.json", text, 0o644)
}

// send stores each body with its property, and pops the one that is visible.
func send(addr string, born time.Time, waits map[string][2]string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := remoting.NewClient(ctx, remoting.ClientOptions{})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	call := func(code codec.RequestCode, body string, fields map[string]string) error {
		req := codec.NewRequest(code)
		req.Body = []byte(body)
		for name, value := range fields {
			req.Add(name, value)
		}
		resp, err := c.Call(ctx, addr, req)
		if err != nil {
			return err
		}
		return resp.Err()
	}
	for body, property := range waits {
		err := call(codec.RequestSendMessageV2, body, map[string]string{
			"a": "Writers", "b": "Later", "c": "TBW102", "d": "1", "e": "0", "f": "0", "h": "0",
			"g": strconv.FormatInt(born.UnixMilli(), 10),
			"i": string(message.AppendProperty([]byte(nil), property[0], property[1])),
		})
		if err != nil {
			return err
		}
	}
	return call(codec.RequestPopMessage, "", map[string]string{
		"consumerGroup": "Newcomers", "topic": "Later", "queueId": "0", "maxMsgNums": "1", "initMode": "0", "pollTime": "20000",
		"bornTime": strconv.FormatInt(time.Now().UnixMilli(), 10), "invisibleTime": strconv.FormatInt(delay.Milliseconds(), 10),
	})
}
