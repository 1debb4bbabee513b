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

	listing
	Found  bool // a search was made
	Choose bool // the list has checkboxes; never set on this page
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

// newMessageRow copies the data for a list out of m.
func newMessageRow(m *client.MessageExt) messageRow {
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
	s, err := v.selection()
	if err != nil {
		return d, err
	}

	d.Found = d.Topic != "" || d.ID != ""
	switch {
	case d.ID != "":
		var m *client.MessageExt
		m, err = v.Message(ctx, d.Topic, d.ID)
		_, notOffsetID := message.ParseID(d.ID)
		switch {
		case err == nil:
			// An offset id finds a message without its topic, so fill that in.
			d.Topic = ownTopic(m)
			d.Messages = append(d.Messages, foundRow(ctx, v, m))
		case d.Topic == "" && (notOffsetID != nil || errors.Is(err, client.ErrNotFound)):
			return d, say("give the topic too: the id that a producer gets is found only in its topic")
		case errors.Is(err, client.ErrNotFound):
			err = nil
		}
	case d.Topic == "" && d.Key != "":
		return d, say("give the topic too: keys belong to one")
	case d.Topic == "":
		return d, nil
	case d.Key != "":
		d.listing, err = browseKey(ctx, v, d.Topic, d.Key, s)
	default:
		d.listing, err = browse(ctx, v, d.Topic, s, newMessageRow)
	}

	mayWait := d.ID == "" && d.Key != "" && s.after == nil || d.ID != "" && len(d.Messages) == 0
	if err == nil && mayWait {
		var waiting []messageRow
		waiting, err = findWaiting(ctx, v, d.Topic, cmp.Or(d.ID, d.Key), s.from, s.until)
		d.Messages = append(waiting, d.Messages...)
	}
	return d, err
}

// foundRow returns the row of a message that a search has found.
func foundRow(ctx context.Context, v *visit, m *client.MessageExt) messageRow {
	row := newMessageRow(m)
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
		messageRow: newMessageRow(m),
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
	if err := v.confirm(say("Send a copy to all consumer groups of this topic?")); err != nil {
		return nil, err
	}
	res, err := send(ctx, v, overview.Copy(m))
	if err != nil {
		return nil, err
	}
	return say("a copy is stored as %s: %s", linkTo(res), placed(res)), nil
}
