package console

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/withheld"
	"rmq/message"
)

var messagesPage = &page{
	path:  "/messages",
	nav:   "/messages",
	file:  "messages.html",
	title: "Messages",
	view:  viewMessages,
}

var messagePage = &page{
	path:    "/message",
	nav:     "/messages",
	file:    "message.html",
	title:   "Message",
	view:    viewMessage,
	actions: map[string]action{"again": sendAgain},
}

type messagesView struct {
	Topic, ID, Key, From, Until string // the fields of the form

	Found    bool // a search was made
	Newest   bool // the list shows the newest messages
	Choose   bool // the list has checkboxes; never set on this page
	Messages []messageRow
	Later    string // "from" of the next page
	After    cursor // where the next page starts within that millisecond
}

// cursor names the last row of a page. Its time alone cannot, since one millisecond may hold several pages.
type cursor struct {
	Queue  string // as in [messageRow]; empty on the first page
	Offset int64
}

func queueLabel(q client.MessageQueue) string {
	return fmt.Sprint(q.BrokerName, " ", q.QueueID)
}

// messageRow is a message in a list. It does not reference the buffer of the response that carried the message.
type messageRow struct {
	At            string // see [placeOf]
	ID            string
	Queue         string
	Offset        int64
	Stored        time.Time
	Tags          string
	Keys          string
	LiteTopic     string
	Bytes         int
	Start         string // of the body, if it is text
	Binary        bool
	OriginalTopic string // of a dead letter
	Resent        bool   // it was sent to its group again
	State         error  // of a message that is not in its topic; otherwise nil
}

const (
	maxRows    = 50 // messages in a list
	startRunes = 80 // characters of a body in a list
)

// newMessageRow copies the data for a list out of m. It takes a context only to fit the parameter row of [browse].
func newMessageRow(_ context.Context, m *client.MessageExt) messageRow {
	start := ""
	if utf8.Valid(m.Body) {
		n := min(len(m.Body), startRunes*utf8.UTFMax)
		start = string(m.Body[:n])
		if runes := []rune(start); len(runes) > startRunes {
			start = string(runes[:startRunes]) + "…"
		}
	}
	return messageRow{
		At:            placeOf(m),
		ID:            m.ID(),
		Queue:         queueLabel(m.Queue),
		Offset:        m.QueueOffset,
		Stored:        m.StoreTime,
		Tags:          m.Tags(),
		Keys:          strings.Join(m.Keys(), " "),
		LiteTopic:     m.Property(message.PropLiteTopic),
		Bytes:         len(m.Body),
		Start:         strings.ToValidUTF8(start, ""),
		Binary:        !utf8.Valid(m.Body),
		OriginalTopic: m.Property("RETRY_TOPIC"),
	}
}

// placeOf returns the location of m as broker/queue/offset. If the broker's name is unknown, it returns the offset id.
func placeOf(m *client.MessageExt) string {
	if m.Queue.BrokerName == "" {
		return m.OffsetID()
	}
	return fmt.Sprintf("%s/%d/%d", m.Queue.BrokerName, m.Queue.QueueID, m.QueueOffset)
}

// place reads the message at a location from [placeOf].
func place(ctx context.Context, a *client.Admin, topic, at string) (*client.MessageExt, error) {
	f := strings.Split(at, "/")
	if len(f) != 3 {
		return a.Message(ctx, topic, at)
	}

	queue, queueErr := strconv.ParseInt(f[1], 10, 32)
	offset, offsetErr := strconv.ParseInt(f[2], 10, 64)
	if queueErr != nil || offsetErr != nil {
		return nil, fmt.Errorf("%q is not a message: %w", at, client.ErrNotFound)
	}

	// Load the route, so that the client can resolve the broker's name.
	if _, err := a.Queues(ctx, topic); err != nil {
		return nil, err
	}
	q := client.MessageQueue{
		Topic:      topic,
		BrokerName: f[0],
		QueueID:    int32(queue),
	}
	return a.MessageAt(ctx, q, offset)
}

func viewMessages(ctx context.Context, v *visit) (any, error) {
	field := func(name string) string {
		return strings.TrimSpace(v.form.Get(name))
	}
	d := &messagesView{
		Topic: field("topic"),
		ID:    field("id"),
		Key:   field("key"),
		From:  field("from"),
		Until: field("until"),
	}
	from, err := v.parseTime(d.From)
	until, untilErr := v.parseTime(d.Until)
	if err := errors.Join(err, untilErr); err != nil {
		return d, err
	}

	d.Found = d.Topic != "" || d.ID != ""
	var found []*client.MessageExt
	switch {
	case d.ID != "":
		var m *client.MessageExt
		if m, err = v.Message(ctx, d.Topic, d.ID); err == nil {
			// An offset id finds a message without its topic, so fill that in.
			d.Topic = ownTopic(m)
			found = append(found, m)
		}
	case d.Topic == "" && d.Key != "":
		return d, say("give the topic too: keys belong to one")
	case d.Topic == "":
		return d, nil
	case d.Key != "":
		if from.IsZero() {
			from = time.UnixMilli(0)
		}
		found, err = v.MessagesByKey(ctx, d.Topic, d.Key, maxRows, from, until)
	default:
		d.Newest = from.IsZero()
		var after cursor
		if offset, err := strconv.ParseInt(field("offset"), 10, 64); err == nil && !d.Newest {
			after = cursor{Queue: field("queue"), Offset: offset}
		}
		d.Messages, err = browse(ctx, v.Admin, d.Topic, from, until, after, newMessageRow)
		if !d.Newest && len(d.Messages) == maxRows {
			last := d.Messages[maxRows-1]
			d.Later = last.Stored.In(v.zone).Format("2006-01-02T15:04:05.000")
			d.After = cursor{Queue: last.Queue, Offset: last.Offset}
		}
	}

	for _, m := range found {
		d.Messages = append(d.Messages, foundRow(ctx, v, m))
	}
	if errors.Is(err, client.ErrNotFound) {
		err = nil
	}
	mayWait := d.ID == "" && d.Key != "" || d.ID != "" && len(found) == 0
	if err == nil && d.Topic != "" && mayWait {
		var waiting []messageRow
		waiting, err = findWaiting(ctx, v, d.Topic, cmp.Or(d.ID, d.Key), from, until)
		d.Messages = append(d.Messages, waiting...)
	}
	return d, err
}

// foundRow returns the row of a message that a search has found.
func foundRow(ctx context.Context, v *visit, m *client.MessageExt) messageRow {
	row := newMessageRow(ctx, m)
	// Reading a queue needs Sub. Get is enough to read a message by its id.
	if isWaiting(m) || !v.access.may(acl.TopicResource, m.Topic, acl.Sub) {
		row.At = m.OffsetID()
	}
	if isWaiting(m) {
		row.State = say("unknown")
		if h, err := holderOf(ctx, v, m); err == nil {
			row.State = h.waitingState(ctx, v, m)
		}
	}
	return row
}

// browse returns the first maxRows messages of a topic that were stored between from and until. If from is zero, it
// returns the newest ones, newest first. Of those stored at from, it leaves out the ones up to after.
// row reduces a message to the data that is shown.
func browse(
	ctx context.Context,
	a *client.Admin,
	topic string,
	from, until time.Time,
	after cursor,
	row func(context.Context, *client.MessageExt) messageRow,
) ([]messageRow, error) {
	queues, err := a.Queues(ctx, topic)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(queues, client.MessageQueue.Compare)

	// Read only a few queues at once, since each message may have megabytes.
	const readers = 4
	rows := make([][]messageRow, readers)
	err = overview.Each(ctx, readers, func(ctx context.Context, reader int) error {
		for i := reader; i < len(queues); i += readers {
			label, start := queueLabel(queues[i]), from
			if label < after.Queue {
				// Rows of one time are sorted by queue, so those of this queue have been shown.
				start = from.Add(time.Millisecond)
			}
			first, end, err := stretch(ctx, a.Client(), queues[i], start, until)
			if err != nil {
				return err
			}
			if label == after.Queue {
				first = max(first, min(after.Offset, end-1)+1)
			}
			if from.IsZero() {
				first = max(first, end-maxRows)
			}
			// Any one queue may hold all the messages of the page, so take up to maxRows from each.
			end = min(end, first+maxRows)
			collect := func(msgs []*client.MessageExt) error {
				for _, m := range msgs {
					rows[reader] = append(rows[reader], row(ctx, m))
				}
				return nil
			}
			_, err = read(ctx, a.Client(), queues[i], first, end, collect)
			if err != nil {
				return err
			}
		}
		return nil
	})

	all := slices.Concat(rows...)
	slices.SortFunc(all, func(x, y messageRow) int {
		order := cmp.Or(
			x.Stored.Compare(y.Stored),
			cmp.Compare(x.Queue, y.Queue),
			cmp.Compare(x.Offset, y.Offset),
		)
		if from.IsZero() {
			return -order
		}
		return order
	})
	return all[:min(len(all), maxRows)], err
}

// stretch returns the offsets [first, end) of the messages of a queue that were stored between two times. A zero time
// means no limit.
func stretch(
	ctx context.Context,
	c *client.Client,
	q client.MessageQueue,
	from, until time.Time,
) (first, end int64, err error) {
	if from.IsZero() {
		first, err = c.MinOffset(ctx, q)
	} else {
		first, err = c.OffsetAt(ctx, q, from)
	}
	if err != nil {
		return 0, 0, err
	}
	if until.IsZero() {
		end, err = c.MaxOffset(ctx, q)
	} else {
		// OffsetAt returns the first message at or after a time, and the stretch includes until itself.
		end, err = c.OffsetAt(ctx, q, until.Add(time.Millisecond))
	}
	return first, end, err
}

// read calls f with the messages of a stretch, at most maxRows at once. hidden describes those that the user may not read.
func read(
	ctx context.Context,
	c *client.Client,
	q client.MessageQueue,
	first, end int64,
	f func([]*client.MessageExt) error,
) (hidden, err error) {
	for first < end {
		batch := int(min(end-first, maxRows))
		res, err := c.Pull(ctx, q, first, batch, client.Expression{}, 0)
		if err != nil {
			return nil, err
		}
		hidden = cmp.Or(hidden, withheld.Before(end, q.Topic, res.Withheld))
		msgs := slices.DeleteFunc(res.Messages, func(m *client.MessageExt) bool {
			return m.QueueOffset >= end
		})
		if err := f(msgs); err != nil {
			return nil, err
		}

		// Without progress the loop would never end.
		if res.Next <= first {
			break
		}
		first = res.Next
	}
	return hidden, nil
}

type messageView struct {
	messageRow
	Topic      string
	DeadOf     string // the group, of a dead letter
	OffsetID   string
	Born       time.Time
	BornHost   string
	Retries    int
	Properties [][2]string
	Text       string // of the body, or its bytes in hexadecimal
	Hex        bool
	Cut        bool // there is more of the body
	BodyErr    string
	Tracks     []groupState
}

// maxShown limits the bytes of a body that a page shows.
const maxShown = 64 << 10

func viewMessage(ctx context.Context, v *visit) (any, error) {
	m, err := place(ctx, v.Admin, v.form.Get("topic"), v.form.Get("at"))
	if err != nil {
		return nil, err
	}

	d := &messageView{
		messageRow: newMessageRow(ctx, m),
		Topic:      ownTopic(m),
		OffsetID:   m.OffsetID(),
		Born:       m.BornTime,
		BornHost:   m.BornHost.String(),
		Retries:    m.ReconsumeTimes,
		Hex:        !utf8.Valid(m.Body),
		Cut:        len(m.Body) > maxShown,
	}
	if group, dead := strings.CutPrefix(m.Topic, message.DLQPrefix); dead {
		d.DeadOf = group
	}
	properties := m.PropertyMap()
	for _, name := range slices.Sorted(maps.Keys(properties)) {
		d.Properties = append(d.Properties, [2]string{name, properties[name]})
	}

	body := m.Body[:min(len(m.Body), maxShown)]
	// The cut may split a character.
	d.Text = strings.ToValidUTF8(string(body), "")
	if d.Hex {
		const maxDumped = maxShown / 8
		d.Text = hex.Dump(body[:min(len(body), maxDumped)])
		d.Cut = len(m.Body) > maxDumped
	}
	if m.BodyErr != nil {
		d.BodyErr = m.BodyErr.Error()
	}

	h, err := holderOf(ctx, v, m)
	switch {
	case err != nil:
	case isWaiting(m):
		d.State = h.waitingState(ctx, v, m)
	default:
		d.Tracks, err = h.groupStates(ctx, v, m)
	}
	return d, err
}

// sendAgain sends a copy of a message to its topic, for all groups. A dead letter goes to its group.
func sendAgain(ctx context.Context, v *visit) (*text, error) {
	m, err := place(ctx, v.Admin, v.form.Get("topic"), v.form.Get("at"))
	if err != nil {
		return nil, err
	}
	if group, dead := strings.CutPrefix(m.Topic, message.DLQPrefix); dead {
		err := v.ConsumeAgain(ctx, group, m)
		return say("messages sent to consumer group %s again: %s", group, 1), err
	}
	res, err := send(ctx, v.Admin, overview.Copy(m))
	if err != nil {
		return nil, err
	}
	return say("a copy is stored as %s: %s", res.ID, placed(res)), nil
}
