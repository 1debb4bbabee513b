//go:build drills

package corruption

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/ledger"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// record is a record of the log, as it was before the damage.
type record struct {
	pos, offset int64
	topic       string
	queue       int32
	bytes, body []byte
	doomed      bool // no node has a sound copy
}

// verdict is what the judge knows beside the book.
type verdict struct {
	log        []record
	acked      int64              // later records than this one may be missing from some logs, and may be replaced
	uncopied   int64              // from here on only the leader has the log
	allHit     bool               // the damage has hit the log of every node
	unreadable bool               // the damage is a bad sector
	doomed     map[string]*record // the newest record of a message, if it is doomed
	excused    []*record          // doomed metadata whose effect was seen
}

var errNothing = errors.New("no message comes")

func segmentName(pos int64) string { return fmt.Sprintf("commitlog/%020d", pos-pos%segmentBytes) }

// recordsIn finds the records of a sound segment, with or without frames around them.
func recordsIn(name string, b []byte) (all []record) {
	start, err := strconv.ParseInt(filepath.Base(name), 10, 64)
	must(err)
	var r message.Record
	for at := 0; at < len(b); at++ {
		if !message.IsRecord(b[at:]) || message.ParseRecord(b[at:], &r) != nil || r.PhysicalOffset != start+int64(at) {
			continue
		}
		all = append(all, record{
			pos:    r.PhysicalOffset,
			offset: r.QueueOffset,
			topic:  string(r.Topic),
			queue:  r.QueueID,
			bytes:  b[at : at+int(r.Size)],
			body:   r.Body,
		})
		at += int(r.Size) - 1
	}
	return all
}

// findDoomed reads the sound log, and marks the records that the damage hits on every node.
func (x *run) findDoomed(files store, blows []*blow) {
	for _, kind := range segments {
		for _, name := range kinds(files)[kind] {
			x.log = append(x.log, recordsIn(name, files[name])...)
		}
	}
	for _, e := range x.book.entries {
		x.acked = max(x.acked, e.pos)
	}
	x.allHit = len(blows) == len(x.Nodes)
	for _, b := range blows {
		x.allHit = x.allHit && strings.Contains(b.name, "commitlog/")
		x.unreadable = x.unreadable || b.damage == fault.Unreadable
	}
	x.doomed = map[string]*record{}
	for i := range x.log {
		r := &x.log[i]
		r.doomed = x.allHit && !slices.ContainsFunc(blows, func(b *blow) bool { return !b.hits(r) })
		if r.doomed {
			x.note("no sound copy of %s/%d@%d at %d, %d bytes: %.7q", r.topic, r.queue, r.offset, r.pos, len(r.bytes), r.body)
		}
		bodies := [][]byte{r.body}
		if message.IsInnerBatch(r.bytes) {
			for body := range message.BatchItems(r.body) {
				bodies = append(bodies, body)
			}
		}
		for _, body := range bodies {
			e := x.book.find(&message.Record{Body: body})
			if e == nil || !bytes.Equal(body, e.body()) {
				continue
			}
			// A check has renewed the half message, and gives its producer the new place.
			if e.Transaction == ledger.Open && x.doomed[e.ID] != nil {
				e.pos, e.offset = r.pos, r.offset
			}
			delete(x.doomed, e.ID)
			if r.doomed {
				x.doomed[e.ID] = r
			}
		}
	}
}

// The queues of tablesTopic.
const (
	topicsTable  = 0
	groupsTable  = 1
	offsetsTable = 2
	timerTable   = 4
	usersTable   = 6
	popTable     = 8
	modesTable   = 9
)

// excuse fails the run unless a record of the table is doomed. The broker must then name its loss.
func (x *run) excuse(table int32, format string, args ...any) {
	i := slices.IndexFunc(x.log, func(r record) bool { return r.doomed && r.topic == tablesTopic && r.queue == table })
	if i < 0 {
		failf(format, args...)
	}
	x.note("excused: "+format, args...)
	x.excused = append(x.excused, &x.log[i])
}

func copyOf(r *message.Record) ledger.Copy {
	place := ledger.Place{Queue: string(r.Topic), Offset: r.QueueOffset, Pos: r.PhysicalOffset}
	return ledger.Copy{Place: place, Stored: time.UnixMilli(r.StoreTimestamp)}
}

// parse returns the messages of an answer. Each must be one of the book, unchanged.
func (x *run) parse(topic string, b []byte) (all []message.Record) {
	for len(b) > 0 {
		var r message.Record
		must(message.ParseRecord(b, &r))
		e := x.book.find(&r)
		if e == nil || e.topic != topic || !bytes.Equal(r.Body, e.body()) || string(r.Properties.Get("TAGS")) != e.tag ||
			string(r.Properties.Get("KEYS")) != "k"+e.ID || r.QueueID != 0 || r.Flag != 0 {
			failf("wrong bytes in %s at offset %d: %.20q with %q", topic, r.QueueOffset, r.Body, r.Properties)
		}
		must(e.Audit(copyOf(&r)).Err())
		all = append(all, r)
		b = b[r.Size:]
	}
	return all
}

// readEverything reads from the leader as clients do, and stores more.
func (x *run) readEverything() {
	x.note("read from %s", x.lead.ID)
	reads := []func(){
		x.readMetadata,
		func() { x.readPlain("*") },
		func() { x.readPlain(pick(x, tags)) },
		x.readKeys,
		func() { x.readPopped(popTopic) },
		func() { x.readPopped(liteTopic) },
		x.readLater,
	}
	// Any of them may be the first to meet the damage.
	x.rng.Shuffle(len(reads), func(i, j int) { reads[i], reads[j] = reads[j], reads[i] })
	for _, read := range reads {
		read()
	}

	x.send(popTopic, 0)
	x.send(liteTopic, 0, message.PropLiteTopic, sessions[0])
	x.sendTimed(time.Millisecond)
	x.send(plainTopic, 0)
	x.readPlain("*")
	x.readPopped(popTopic)
	x.readPopped(liteTopic)
	x.readLater()
	if x.lead != x.victim {
		x.note("the victim has lost the lead")
		x.giveLead(x.victim)
		x.readPlain("*")
	}
}

// absent returns an error if a wanted message is not in got, unless it has no sound copy and a node has named its loss.
func (x *run) absent(got ledger.Found, wanted func(*entry) bool) error {
	reported := sync.OnceValue(x.losses)
	for i := range x.book.entries {
		switch e := &x.book.entries[i]; {
		case !wanted(e) || len(e.Audit(got[e.ID]...).Of(ledger.Missing)) == 0:
		case x.doomed[e.ID] == nil:
			return fmt.Errorf("%s, which was stored at %d, has a sound copy and is not served", e.ID, e.pos)
		case !reported().name(x.doomed[e.ID]):
			return fmt.Errorf("silent loss of %s at %d; reported are %v", e.ID, x.doomed[e.ID].pos, reported())
		}
	}
	return nil
}

// pull reads a topic from offset to its end, as a consumer does, and adds its messages to got.
func (x *run) pull(topic, tag string, offset int64, got ledger.Found) int64 {
	x.until("the end of "+topic, func() error {
		for {
			resp, err := x.call(x.lead, codec.RequestPullMessage, nil, "consumerGroup", pullGroup, "topic", topic,
				"queueId", 0, "queueOffset", offset, "maxMsgNums", 32, "sysFlag", codec.PullSubscription,
				"commitOffset", 0, "suspendTimeoutMillis", 0, "subscription", tag, "subVersion", 0)
			switch protocol.ResponseCode(resp.Code) {
			case protocol.ResponseSuccess:
				for _, r := range x.parse(topic, resp.Body) {
					got.Add(x.book.find(&r).ID, copyOf(&r))
				}
			case protocol.ResponsePullRetryImmediately, protocol.ResponsePullOffsetMoved:
			case protocol.ResponsePullNotFound:
				if resp.GetString("maxOffset") == fmt.Sprint(offset) {
					return nil
				}
			default:
				x.followLead()
				return err
			}
			next, _ := strconv.ParseInt(resp.GetString("nextBeginOffset"), 10, 64)
			if next == offset {
				x.followLead()
				return fmt.Errorf("no progress at offset %d: %w", offset, err)
			}
			offset = next
		}
	})
	return offset
}

func (x *run) readPlain(tag string) {
	wanted := func(e *entry) bool { return e.topic == plainTopic && (tag == "*" || tag == e.tag) }
	got := ledger.Found{}
	// A leader shows its newest messages only once the others have confirmed them.
	var offset int64
	x.until("plain messages with tag "+tag, func() error {
		offset = x.pull(plainTopic, tag, offset, got)
		return x.absent(got, wanted)
	})
	for i := range x.book.entries {
		e := &x.book.entries[i]
		must(e.Audit(got[e.ID]...).Of(ledger.Doubled).Err())
		if len(got[e.ID]) > 0 && !wanted(e) {
			failf("%s with tag %s comes for tag %s", e.ID, e.tag, tag)
		}
	}
}

// readKeys looks some messages up by their key. An answer may fail for a while, but must not be wrong.
func (x *run) readKeys() {
	for range 12 {
		e := pick(x, x.book.entries)
		if e.topic != plainTopic || e.Response != ledger.Acknowledged || x.doomed[e.ID] != nil {
			continue
		}
		x.until("the key of "+e.ID, func() error {
			resp, err := x.call(x.lead, codec.RequestQueryMessage, nil, "topic", plainTopic, "key", "k"+e.ID,
				"maxNum", 32, "beginTimestamp", 0, "endTimestamp", time.Now().Add(time.Hour).UnixMilli())
			if err != nil {
				return errors.Join(err, x.findLeader(nil)) // only the leader responds, and a busy machine has elections
			}
			if got := x.parse(plainTopic, resp.Body); len(got) != 1 || x.book.find(&got[0]).ID != e.ID {
				failf("the key of %s finds %d messages, or another", e.ID, len(got))
			}
			return nil
		})
	}
}

// readPopped pops and acknowledges until all messages are taken, and no more come.
func (x *run) readPopped(topic string) {
	if topic == liteTopic {
		x.subscribe()
	}
	x.until("the pops of "+topic, func() error {
		for {
			got, popTime, err := x.pop(topic, 32, patience/2)
			if err != nil {
				return err
			}
			if len(got) == 0 {
				return x.absent(nil, func(e *entry) bool { return e.topic == topic && !e.taken.Finished })
			}
			for i := range got {
				e := x.book.find(&got[i])
				d := ledger.Delivery{Taken: time.Now(), Arrived: time.Now()}
				if kind := d.Breaks(&e.taken); kind != "" {
					x.excuse(popTable, "%s of %s is %s", e.ID, topic, kind)
				}
				x.ack(&got[i], popTime)
			}
		}
	})
}

// readLater commits the open transactions, and waits for them and for timed and delayed messages.
func (x *run) readLater() {
	for i := range x.book.entries {
		if e := &x.book.entries[i]; e.Transaction == ledger.Open && x.doomed[e.ID] == nil {
			x.endTransaction(e, message.FlagCommit)
		}
	}
	got := ledger.Found{}
	var offset int64
	x.until("timed messages and transactions", func() error {
		offset = x.pull(laterTopic, "*", offset, got)
		return x.absent(got, func(e *entry) bool { return e.topic == laterTopic })
	})
	for i := range x.book.entries {
		e := &x.book.entries[i]
		if err := e.Audit(got[e.ID]...).Of(ledger.Doubled).Err(); err != nil {
			x.excuse(timerTable, "%s: %v", laterTopic, err)
		}
	}
}

// readMetadata compares the tables with what changeMetadata and commit have left.
func (x *run) readMetadata() {
	check := func(table int32, code codec.RequestCode, gone string, there ...string) {
		text := string(x.ask(code, nil).Body)
		if strings.Contains(text, strconv.Quote(gone)) {
			x.excuse(table, "%v has %s again", code, gone)
		}
		for _, name := range there {
			if !strings.Contains(text, strconv.Quote(name)) {
				x.excuse(table, "%v lacks %s", code, name)
			}
		}
	}
	check(topicsTable, codec.RequestGetAllTopicConfig, "Gone", "New", plainTopic, popTopic, liteTopic, laterTopic)
	check(groupsTable, codec.RequestGetAllSubscriptionGroupConfig, "Gone", "New", pullGroup, popGroup, liteGroup)
	check(usersTable, codec.RequestAuthListUser, "gone", "new")
	check(modesTable, codec.RequestGetAllMessageRequestMode, "PULL", "POP")

	var offsets codec.ConsumerOffsetWrapper
	must(codec.DecodeBody(x.ask(codec.RequestGetAllConsumerOffset, nil).Body, &offsets))
	switch got, want := offsets.OffsetTable[plainTopic+"@"+pullGroup][0], x.book.committed; {
	case got > want:
		failf("the offset of %s is %d, ahead of %d", pullGroup, got, want)
	case got < want:
		x.excuse(offsetsTable, "the offset of %s is %d, not %d", pullGroup, got, want)
	}
}

// scrub runs a cycle on every node. Each must then have all records of which any had a sound copy.
func (x *run) scrub() {
	x.note("scrub")
	for _, n := range x.Nodes {
		var asked int64
		x.until("the scrubber of "+n.ID, func() error {
			if asked == 0 {
				now := time.Now().UnixMilli()
				if _, err := x.call(n, codec.RequestScrub, nil); err != nil {
					return err
				}
				asked = now
			}
			info, err := cluster.RuntimeInfo(x.ctx, x.wire, n.Addr)
			if err != nil {
				return err
			}
			var s codec.ScrubStatus
			must(json.Unmarshal([]byte(info[codec.ScrubKey]), &s))
			if s.Last.Began < asked {
				return errors.New("its cycle does not end")
			}
			// A single node does not give up a bad sector without an operator.
			if s.Last.Unrepaired > 0 && !(x.unreadable && len(x.Nodes) == 1) {
				asked = 0
				return fmt.Errorf("corruption remains: %s", s.Last.Error)
			}
			return nil
		})
	}
}

var (
	lostRange   = regexp.MustCompile(`ERROR.*are lost.* from=(\d+) to=(\d+)`)
	lostMessage = regexp.MustCompile(`ERROR.*no other node has it.* topic=(\S+) queue=(\d+) offset=(\d+) count=(\d+)`)
	lostTable   = regexp.MustCompile(`ERROR.*metadata are lost.*record (\d+) of queue (\d+) of (\S+) is lost`)
	cure        = regexp.MustCompile(`mqadmin store repair`)
)

// ranges are parts of the log, each from one position up to another.
type ranges [][2]int64

// name reports whether a record begins in one of the ranges.
func (all ranges) name(r *record) bool {
	return slices.ContainsFunc(all, func(l [2]int64) bool { return l[0] <= r.pos && r.pos < l[1] })
}

// losses returns the ranges of the log that any node has reported as lost.
func (x *run) losses() (all ranges) {
	number := func(text string) int64 {
		n, err := strconv.ParseInt(text, 10, 64)
		must(err)
		return n
	}
	addRecords := func(topic string, queue, offset, count int64) {
		for i := range x.log {
			if r := &x.log[i]; r.topic == topic && int64(r.queue) == queue && r.offset >= offset && r.offset < offset+count {
				all = append(all, [2]int64{r.pos, r.pos + 1})
			}
		}
	}
	for _, n := range x.Nodes {
		text := logOf(n)
		for _, m := range lostRange.FindAllStringSubmatch(text, -1) {
			all = append(all, [2]int64{number(m[1]), number(m[2])})
		}
		for _, m := range lostMessage.FindAllStringSubmatch(text, -1) {
			addRecords(m[1], number(m[2]), number(m[3]), number(m[4]))
		}
		for _, m := range lostTable.FindAllStringSubmatch(text, -1) {
			addRecords(m[3], number(m[2]), number(m[1]), 1)
		}
	}
	return all
}

// conclude compares what is missing with what the nodes have reported, and their logs with the sound one.
func (x *run) conclude() fault.Outcome {
	losses := x.losses()
	for _, r := range x.excused {
		if !losses.name(r) {
			failf("silent loss of table %d at %d; reported are %v", r.queue, r.pos, losses)
		}
	}

	stores := x.readStores()
	for i := range x.log {
		r := &x.log[i]
		if r.pos > x.acked {
			break
		}
		if losses.name(r) && !r.doomed {
			failf("the record at %d has a sound copy, and is reported as lost: %v", r.pos, losses)
		}
		if losses.name(r) {
			continue
		}
		for i, files := range stores {
			if n := x.Nodes[i]; !files.has(n, r) {
				failf("%s lacks the record at %d of %s, and no loss names it: %v", n.ID, r.pos, r.topic, losses)
			}
		}
	}

	switch {
	case len(losses) == 0:
		return fault.Served
	case !x.allHit && slices.ContainsFunc(losses, func(l [2]int64) bool { return l[0] < x.uncopied }):
		failf("every record has a sound copy, and a loss is reported: %v", losses)
	}
	return fault.Named
}

// has reports whether the log in the files of n has r, unchanged.
func (files store) has(n *cluster.Node, r *record) bool {
	b := files[filepath.Join(strings.TrimPrefix(filepath.Dir(n.Segments())+"/", n.Store+"/"), segmentName(r.pos))]
	return bytes.HasPrefix(b[min(int(r.pos%segmentBytes), len(b)):], r.bytes)
}

// findUncopied finds the records at the end of the log that only the leader has: it may write metadata of its own just
// before a kill or a freeze.
func (x *run) findUncopied(stores []store) {
	x.uncopied = math.MaxInt64
	for _, r := range slices.Backward(x.log) {
		for i, n := range x.Nodes {
			if r.pos <= x.acked || n != x.lead && stores[i].has(n, &r) {
				return
			}
		}
		if len(x.Nodes) > 1 {
			x.uncopied = r.pos
		}
	}
}

// refusedWithCure reports whether the single node has refused to start because of its log, and printed the cure. All
// other files are derived from the log.
func (x *run) refusedWithCure() bool {
	text := x.Nodes[0].Output()
	return !strings.Contains(text, "boot success") && cure.MatchString(lastLine(text)) && x.allHit
}
