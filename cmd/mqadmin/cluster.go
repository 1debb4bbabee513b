package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/front/overview"
	"rmq/remoting/protocol"
	"rmq/replication"
)

func clusterCommands() []command {
	return []command{
		{"clusterList", "List clusters and brokers with their load", clusterList},
		{"health", "Check all brokers and name servers; exit 1 if one has a fault", clusterHealth},
		{"clusterRT", "Measure the send latency of every broker", clusterRT},
	}
}

// volumeRow is one broker of clusterList -m.
type volumeRow struct {
	Cluster string `json:"cluster" col:"#Cluster Name"`
	Broker  string `json:"broker" col:"#Broker Name"`
	InYest  int64  `json:"inYesterday" col:"#InTotalYest"`
	OutYest int64  `json:"outYesterday" col:"#OutTotalYest"`
	InToday int64  `json:"inToday" col:"#InTotalToday"`
	OutTday int64  `json:"outToday" col:"#OutTotalToday"`
}

// roleRow is one broker of clusterList -r.
type roleRow struct {
	Cluster     string `json:"cluster" col:"#Cluster Name"`
	Broker      string `json:"broker" col:"#Broker Name"`
	ID          int64  `json:"brokerId" col:"#BID"`
	Addr        string `json:"addr" col:"#Addr"`
	Role        string `json:"role" col:"#Role"`
	Epoch       int64  `json:"epoch" col:"#Epoch"`
	Replication string `json:"replication,omitempty" col:"#Replication"`
	Follows     string `json:"follows,omitempty" col:"#Follows"` // client address of its master or leader
	Why         string `json:"why,omitempty"`                    // why it takes no messages
	Version     string `json:"version,omitempty" col:"#Version"` // of the build; for Apache's brokers, of the protocol
}

func clusterList(f *flags) action {
	byRole := f.flag("roles", "r", "show the role that each broker reports: master, slave, leader or follower")
	more := f.flag("more-stats", "m", "show the messages in and out, yesterday and today")
	interval := f.number("interval", "i", 0, "repeat at this interval in `seconds`")
	cluster := f.text("cluster-name", "c", "", "only this `cluster`")
	return func(ctx context.Context, t *tool) (any, error) {
		return every(ctx, t, *interval, func() (any, error) {
			brokers, err := overview.Nodes(ctx, t.admin, *cluster)
			if err != nil {
				return nil, err
			}
			if *more {
				return askEach(ctx, t, brokers, volumeOf)
			}
			if *byRole {
				return askEach(ctx, t, brokers, roleOf)
			}
			return overview.Loads(ctx, t.admin, brokers)
		})
	}
}

// every calls work once. If seconds is positive, it repeats the call and prints each result until the user interrupts.
func every(ctx context.Context, t *tool, seconds int64, work func() (any, error)) (any, error) {
	if seconds <= 0 {
		return work()
	}
	for {
		res, err := work()
		if err != nil {
			return res, err
		}
		if err := show(t.out, res, t.json); err != nil {
			return nil, err
		}
		if !run.Sleep(ctx, time.Duration(seconds)*time.Second, nil) {
			return nil, ctx.Err()
		}
		if !t.json {
			fmt.Fprintln(t.out)
		}
	}
}

// askEach makes a row from each broker's runtime information. A broker that does not answer gets no row.
func askEach[T any](
	ctx context.Context,
	t *tool,
	brokers []overview.Node,
	row func(b overview.Node, info map[string]string) T,
) (any, error) {
	return gather(brokers, func(b overview.Node) (T, error) {
		info, err := t.admin.RuntimeInfo(ctx, b.Addr)
		if err != nil {
			var none T
			return none, fmt.Errorf("broker %s: %w", b.Name, err)
		}
		return row(b, info), nil
	})
}

func roleOf(b overview.Node, info map[string]string) roleRow {
	replicated, role, st := overview.Role(b, info)
	row := roleRow{
		Cluster:     b.Cluster,
		Broker:      b.Name,
		ID:          b.ID,
		Addr:        b.Addr,
		Replication: replicated,
		Role:        role,
		Epoch:       st.Epoch,
		Why:         st.Why,
		Version:     cmp.Or(info["rmqVersion"], info["brokerVersionDesc"]),
	}
	if st.Role == replication.Follower {
		row.Follows = st.Client
	}
	return row
}

func volumeOf(b overview.Node, info map[string]string) volumeRow {
	n := func(key string) int64 {
		return counter(info, key)
	}
	return volumeRow{
		Cluster: b.Cluster,
		Broker:  b.Name,
		InYest:  n("msgPutTotalTodayMorning") - n("msgPutTotalYesterdayMorning"),
		OutYest: n("msgGetTotalTodayMorning") - n("msgGetTotalYesterdayMorning"),
		InToday: n("msgPutTotalTodayNow") - n("msgPutTotalTodayMorning"),
		OutTday: n("msgGetTotalTodayNow") - n("msgGetTotalTodayMorning"),
	}
}

// counter returns a number from a broker's runtime information, or 0 if it is missing.
func counter(info map[string]string, key string) int64 {
	v, _ := strconv.ParseInt(info[key], 10, 64)
	return v
}

// roundTrip is one broker of clusterRT.
type roundTrip struct {
	Cluster string  `json:"cluster" col:"#Cluster Name"`
	Broker  string  `json:"broker" col:"#Broker Name"`
	RT      float64 `json:"rtMillis" col:"#RT" fmt:"%.2f"` // average of all but the first
	OK      int     `json:"successCount" col:"#successCount"`
	Failed  int     `json:"failCount" col:"#failCount"`
}

func clusterRT(f *flags) action {
	amount := f.number("amount", "a", 100, "`number` of messages per broker")
	size := f.number("size", "s", 128, "message size in `bytes`")
	cluster := f.text("cluster", "c", "", "only this `cluster`")
	interval := f.number("interval", "i", 10, "repeat at this interval in `seconds`; 0 runs once")
	asLog := f.truth("print-log", "p", false, "print lines for a log: time|room|cluster|broker|RT")
	room := f.text("machine-room", "m", "noname", "`name` of the data center, for --print-log")
	return func(ctx context.Context, t *tool) (any, error) {
		if *amount < 2 || *size < 1 {
			return nil, usage("--amount=%d and --size=%d: "+
				"use at least 2 messages, since the first does not count, and 1 byte", *amount, *size)
		}
		p, err := t.newProducer()
		if err != nil {
			return nil, err
		}

		return every(ctx, t, *interval, func() (any, error) {
			brokers, err := overview.Nodes(ctx, t.admin, *cluster)
			if err != nil {
				return nil, err
			}
			rows := []roundTrip{}
			for _, b := range brokers {
				// Only masters take messages.
				if b.ID == protocol.MasterID {
					row := trips(ctx, p, b, int(*amount), int(*size))
					rows = append(rows, row)
				}
			}
			if !*asLog {
				return rows, ctx.Err()
			}

			r := &report{data: rows}
			for _, row := range rows {
				now := time.Now().Format(time.DateTime)
				r.and("%s|%s|%s|%s|%.0f", now, *room, row.Cluster, row.Broker, row.RT)
			}
			return r, ctx.Err()
		})
	}
}

// maxFailedInRow is the number of consecutive failed sends after which clusterRT gives up on a broker. Each failed
// send may take a whole timeout.
const maxFailedInRow = 3

// trips times sends to the topic that is named after the broker. Every broker has such a topic for this purpose.
func trips(ctx context.Context, p *client.Producer, b overview.Node, amount, size int) roundTrip {
	row := roundTrip{Cluster: b.Cluster, Broker: b.Name}
	var total time.Duration
	var counted, inRow int
	for i := 0; i < amount && inRow < maxFailedInRow; i++ {
		start := time.Now()
		m := &client.Message{
			Topic: b.Name,
			Body:  filler(size),
		}
		res, _ := p.Send(ctx, m, toItself(b.Name))
		if res == nil {
			row.Failed++
			inRow++
			continue
		}
		row.OK++
		inRow = 0
		// The first send may also look up the route and connect, so it does not count.
		if i > 0 {
			total += time.Since(start)
			counted++
		}
	}
	if counted > 0 {
		row.RT = millis(total) / float64(counted)
	}
	return row
}

// millis returns d in milliseconds, with the fraction.
func millis(d time.Duration) float64 {
	return float64(d) / float64(time.Millisecond)
}

// filler returns a message body of n bytes.
func filler(n int) []byte {
	text := strings.Repeat("rmq ", n/4+1)
	return []byte(text[:n])
}

// newProducer returns a producer with the default options, in a group of its own.
func (t *tool) newProducer() (*client.Producer, error) {
	return t.client().NewProducer(client.ProducerOptions{Group: toolGroup()})
}

// toolGroup returns a name for a producer group that only this process uses.
func toolGroup() string {
	return "mqadmin_" + strconv.FormatInt(time.Now().UnixNano(), 36)
}
