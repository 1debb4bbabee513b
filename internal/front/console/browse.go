package console

import (
	"cmp"
	"context"
	"errors"
	"html/template"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"time"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/wire/withheld"
	"rmq/remoting/protocol"
)

// selection is the part of a topic that a page lists.
type selection struct {
	from, until time.Time // both included; zero: no limit
	newestFirst bool
	// after has the time, queue and offset of the last row of the page before; nil on the first page. The time alone
	// is not enough, since one millisecond may hold several pages.
	after *messageRow
}

// selection reads the times of a form and the place in the list. Without a time to begin at, the newest come first.
func (v *visit) selection() (s selection, err error) {
	if s.from, s.until, err = v.between(); err != nil {
		return s, err
	}
	s.newestFirst = s.from.IsZero()
	stored, storedErr := strconv.ParseInt(v.form.Get("stored"), 10, 64)
	offset, offsetErr := strconv.ParseInt(v.form.Get("offset"), 10, 64)
	if storedErr == nil && offsetErr == nil {
		s.after = &messageRow{Stored: time.UnixMilli(stored), Queue: v.form.Get("queue"), Offset: offset}
	}
	return s, nil
}

// between reads the fields from and until of a form. An end in whole seconds includes its second, as pages show it.
func (v *visit) between() (from, until time.Time, err error) {
	from, err = v.parseTime(v.form.Get("from"))
	if err == nil {
		until, err = v.parseTime(v.form.Get("until"))
	}
	if !until.IsZero() && until.Nanosecond() == 0 {
		until = until.Add(time.Second - time.Millisecond)
	}
	return from, until, err
}

func (s selection) compare(x, y messageRow) int {
	order := cmp.Or(x.Stored.Compare(y.Stored), cmp.Compare(x.Queue, y.Queue), cmp.Compare(x.Offset, y.Offset))
	if s.newestFirst {
		return -order
	}
	return order
}

// listing is one page of messages.
type listing struct {
	Messages       []messageRow
	Newest         bool         // the newest come first
	Start, Onwards template.URL // the first page and the next; "": this is that one, there is none
}

// page returns the first maxRows of rows that follow s.after. q is the query of the page.
func (s selection) page(rows []messageRow, q url.Values) listing {
	l := listing{Newest: s.newestFirst}
	q = maps.Clone(q)
	link := func() template.URL { return template.URL("?" + q.Encode()) } //nolint:gosec // encoded
	if s.after != nil {
		rows = slices.DeleteFunc(rows, func(r messageRow) bool { return s.compare(r, *s.after) <= 0 })
		q.Del("stored")
		q.Del("queue")
		q.Del("offset")
		l.Start = link()
	}
	slices.SortFunc(rows, s.compare)
	l.Messages = rows[:min(len(rows), maxRows)]
	if len(rows) > maxRows {
		last := rows[maxRows-1]
		q.Set("stored", strconv.FormatInt(last.Stored.UnixMilli(), 10))
		q.Set("queue", last.Queue)
		q.Set("offset", strconv.FormatInt(last.Offset, 10))
		l.Onwards = link()
	}
	return l
}

// candidates returns the offsets [first, end) of a queue that can be on the page, or begin the next one.
func (s selection) candidates(ctx context.Context, c *client.Client, q client.MessageQueue) (first, end int64, err error) {
	label := queueLabel(q)
	if s.after != nil {
		// Rows of one time are sorted by queue, so those of some queues have been shown.
		at := s.after.Stored
		switch {
		case s.newestFirst && label > s.after.Queue:
			s.until = at.Add(-time.Millisecond)
		case s.newestFirst:
			s.until = at
		case label < s.after.Queue:
			s.from = at.Add(time.Millisecond)
		default:
			s.from = at
		}
	}
	first, end, err = stretch(ctx, c, q, s.from, s.until)
	same := s.after != nil && label == s.after.Queue
	switch {
	case same && s.newestFirst:
		end = min(end, s.after.Offset)
	case same:
		first = max(first, min(s.after.Offset, end-1)+1)
	}
	if s.newestFirst {
		first = max(first, end-maxRows-1)
	}
	return first, min(end, first+maxRows+1), err
}

// browse lists the messages of a topic, reduced by row to what is shown. Its error also names the parts that are hidden.
func browse(ctx context.Context, v *visit, topic string, s selection, row func(*client.MessageExt) messageRow) (listing, error) {
	queues, err := v.Queues(ctx, topic)
	if err != nil {
		return listing{}, err
	}

	// Read only a few queues at once, since each message may have megabytes.
	const readers = 4
	rows := make([][]messageRow, readers)
	hidden := make([]error, readers)
	err = overview.Each(ctx, readers, func(ctx context.Context, reader int) error {
		collect := func(msgs []*client.MessageExt) error {
			for _, m := range msgs {
				rows[reader] = append(rows[reader], row(m))
			}
			return nil
		}
		for i := reader; i < len(queues); i += readers {
			first, end, err := s.candidates(ctx, v.Client(), queues[i])
			if err != nil {
				return err
			}
			inQueue, err := read(ctx, v.Client(), queues[i], first, end, collect)
			if err != nil {
				return err
			}
			hidden[reader] = cmp.Or(hidden[reader], inQueue)
		}
		return nil
	})
	return s.page(slices.Concat(rows...), v.form), errors.Join(err, cmp.Or(hidden...), unreadable(ctx, v, topic))
}

// unreadable names the brokers at which a topic may not be consumed. A client has no queues of those.
func unreadable(ctx context.Context, v *visit, topic string) error {
	route, err := v.Route(ctx, topic)
	if err != nil {
		return err
	}
	var errs []error
	for _, q := range route.QueueDatas {
		if q.Perm&protocol.PermRead == 0 {
			errs = append(errs, say("the messages at broker %s are not listed, because the permission of topic %s does not allow consuming: change it in the settings of the topic",
				q.BrokerName, topic))
		}
	}
	return errors.Join(errs...)
}

// browseKey lists the messages of a topic that have a key. A broker returns the newest of a time range, and few.
func browseKey(ctx context.Context, v *visit, topic, key string, s selection) (listing, error) {
	s.newestFirst = true
	var rows []messageRow
	search := func(from, until time.Time, limit int) (int, error) {
		found, err := v.MessagesByKey(ctx, topic, key, limit, from, until)
		for _, m := range found {
			rows = append(rows, foundRow(ctx, v, m))
		}
		if errors.Is(err, client.ErrNotFound) {
			err = nil
		}
		return len(found), err
	}

	var cut error
	if s.after != nil {
		at := s.after.Stored
		var n int
		if n, cut = search(at, at, maxPerQuery); n >= maxPerQuery {
			cut = say("more messages with this key may have been stored at %s than a broker finds at once: list that time without the key", at)
		}
		s.until = at.Add(-time.Millisecond)
	}
	_, err := search(s.from, s.until, maxRows+1)
	return s.page(rows, v.form), errors.Join(cut, err)
}

// maxPerQuery is the number of messages that a broker finds by key at most, unless it is configured otherwise.
const maxPerQuery = 64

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
