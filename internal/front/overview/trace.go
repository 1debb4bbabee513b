package overview

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/client"
)

// TraceTopic is the default topic for the traces of clients.
const TraceTopic = "RMQ_SYS_TRACE_TOPIC"

// Trace has the records that clients have written about one message. Times come from the clients' clocks.
type Trace struct {
	ID       string // that the producer gave the message
	Topic    string // "" where only consumers trace
	Sends    []TracedSend
	Ends     []TracedEnd
	Attempts []*TracedAttempt // by group and time
}

// TracedSend is one attempt of a producer to send the message.
type TracedSend struct {
	Topic       string
	Group, Host string
	At          time.Time
	Took        time.Duration
	OK          bool
	Tags, Keys  string
	StoreHost   string // the broker's address
	OffsetID    string // the id that the broker gave the message
}

// TracedEnd is a producer that ended the transaction of the message.
type TracedEnd struct {
	Topic       string
	Group, Host string
	At          time.Time
	State       string // COMMIT_MESSAGE, ROLLBACK_MESSAGE, UNKNOW
	Checked     bool   // in answer to a check by the broker
}

// TracedAttempt is one attempt of a consumer group to consume the message.
type TracedAttempt struct {
	Group, Host string
	At          time.Time // zero: nothing was written down before the handler ran
	Took        time.Duration
	Retry       int64 // 0: the first attempt
	Done, OK    bool  // without Done the handler still runs, or its client has ended

	request string // which the records from before and after the handler share
}

// Traces reads trace messages and returns the traces of the messages that have wanted as their id or as one of their
// keys, oldest first. A trace message holds records that end with character 2, of fields with character 1 between
// them. The first field is the kind of the record (org.apache.rocketmq.client.trace.TraceDataEncoder).
func Traces(msgs []*client.MessageExt, wanted string) []*Trace {
	found := map[string]*Trace{}
	of := func(id, keys string) *Trace {
		t := found[id]
		if t == nil && (id == wanted || slices.Contains(strings.Fields(keys), wanted)) {
			t = &Trace{ID: id}
			found[id] = t
		}
		return t
	}

	// Sends and Ends are not sorted later: they keep the order in which their records were stored.
	byStoreTime := func(a, b *client.MessageExt) int { return a.StoreTime.Compare(b.StoreTime) }
	for _, m := range slices.SortedFunc(slices.Values(msgs), byStoreTime) {
		host := m.BornHost.Addr().String()
		for _, record := range strings.Split(string(m.Body), "\x02") {
			r := traceRecord(strings.Split(record, "\x01"))
			switch r[0] {
			case "Pub":
				if t := of(r.at(5), r.at(7)); t != nil {
					t.Topic = r.at(4)
					t.Sends = append(t.Sends, TracedSend{
						Topic:     r.at(4),
						Group:     r.at(3),
						Host:      host,
						At:        r.time(1),
						Took:      r.millis(10),
						OK:        r.at(13) == "true",
						Tags:      r.at(6),
						Keys:      r.at(7),
						StoreHost: r.at(8),
						OffsetID:  r.at(12),
					})
				}
			case "EndTransaction":
				if t := of(r.at(5), r.at(7)); t != nil {
					t.Ends = append(t.Ends, TracedEnd{
						Topic:   r.at(4),
						Group:   r.at(3),
						Host:    host,
						At:      r.time(1),
						State:   r.at(11),
						Checked: r.at(12) == "true",
					})
				}
			// One attempt has two records, which share a request id.
			case "SubBefore":
				if t := of(r.at(5), r.at(7)); t != nil {
					a := t.attempt(r.at(4))
					a.Group = r.at(3)
					a.Host = host
					a.At = r.time(1)
					a.Retry = r.number(6)
				}
			case "SubAfter":
				if t := of(r.at(2), r.at(5)); t != nil {
					a := t.attempt(r.at(1))
					a.Group = cmp.Or(a.Group, r.at(8))
					a.Host = host
					a.Took = r.millis(3)
					a.Done = true
					a.OK = r.at(4) == "true"
				}
			}
		}
	}

	var all []*Trace
	for _, t := range found {
		slices.SortStableFunc(t.Attempts, func(a, b *TracedAttempt) int {
			return cmp.Or(cmp.Compare(a.Group, b.Group), a.At.Compare(b.At))
		})
		all = append(all, t)
	}
	slices.SortFunc(all, func(a, b *Trace) int {
		return cmp.Or(a.began().Compare(b.began()), cmp.Compare(a.ID, b.ID))
	})
	return all
}

func (t *Trace) began() time.Time {
	if len(t.Sends) > 0 {
		return t.Sends[0].At
	}
	if len(t.Attempts) > 0 {
		return t.Attempts[0].At
	}
	return time.Time{}
}

// attempt returns the attempt with a request id, which it adds if there is none yet.
func (t *Trace) attempt(request string) *TracedAttempt {
	for _, a := range t.Attempts {
		if a.request == request {
			return a
		}
	}
	a := &TracedAttempt{request: request}
	t.Attempts = append(t.Attempts, a)
	return a
}

type traceRecord []string

// at is a field, "" where older clients write none.
func (r traceRecord) at(i int) string {
	if i < len(r) && r[i] != "null" {
		return r[i]
	}
	return ""
}

func (r traceRecord) number(i int) int64 {
	n, _ := strconv.ParseInt(r.at(i), 10, 64)
	return n
}

func (r traceRecord) time(i int) time.Time {
	if r.number(i) <= 0 {
		return time.Time{}
	}
	return time.UnixMilli(r.number(i))
}

func (r traceRecord) millis(i int) time.Duration {
	return time.Duration(r.number(i)) * time.Millisecond
}
