package console

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/wire/acl"
)

var tracePage = &page{
	path:  "/trace",
	nav:   "/trace",
	file:  "trace.html",
	title: "Traces",
	view:  viewTrace,
}

type traceView struct {
	Find     string // the id or a key of the message
	Topic    string // the topic that holds the traces
	Messages []tracedMessage
	Cut      bool // there are older traces
	Nobody   bool // no client has ever written a trace to the topic
}

// tracedMessage is a trace with its attempts by group.
type tracedMessage struct {
	*overview.Trace
	Groups []tracedGroup
}

// tracedGroup holds the attempts of one group to consume a message.
type tracedGroup struct {
	Name     string
	Attempts []*overview.TracedAttempt
}

// maxTraces limits the trace messages read from each broker. A message that five groups consume at the first attempt
// has about ten.
const maxTraces = 512

func viewTrace(ctx context.Context, v *visit) (any, error) {
	d := &traceView{
		Find:  strings.TrimSpace(v.form.Get("find")),
		Topic: strings.TrimSpace(v.form.Get("topic")),
	}
	d.Topic = cmp.Or(d.Topic, overview.TraceTopic)
	// All teams write to the usual topic, so none has the right to read it.
	if d.Topic == overview.TraceTopic {
		ctx = unfiltered(ctx)
	}
	if d.Find == "" {
		// There is nothing to search for yet, but the page can already warn that no client traces.
		_, err := v.Route(ctx, d.Topic)
		d.Nobody = errors.Is(err, client.ErrNoRoute)
		return d, nil
	}

	found, err := v.MessagesByKey(ctx, d.Topic, d.Find, maxTraces, time.Time{}, time.Time{})
	switch {
	case errors.Is(err, client.ErrNoRoute):
		d.Nobody = true
		return d, nil
	case errors.Is(err, client.ErrNotFound):
		return d, nil
	}

	d.Cut = len(found) >= maxPerQuery

	// Another cluster may have other users, and topics of the same names.
	found = slices.DeleteFunc(found, func(m *client.MessageExt) bool {
		return !v.access.mayEnter(m.Queue.BrokerName)
	})
	for _, t := range overview.Traces(found, d.Find) {
		if !v.access.trim(t) {
			continue
		}
		m := tracedMessage{Trace: t}
		for _, a := range t.Attempts {
			last := len(m.Groups) - 1
			if last < 0 || m.Groups[last].Name != a.Group {
				m.Groups = append(m.Groups, tracedGroup{Name: a.Group})
			}
			g := &m.Groups[len(m.Groups)-1]
			g.Attempts = append(g.Attempts, a)
		}
		d.Messages = append(d.Messages, m)
	}
	return d, err
}

// trim removes from a trace what the login may not see, and reports whether anything is left.
func (a *access) trim(t *overview.Trace) bool {
	t.Sends = slices.DeleteFunc(t.Sends, func(s overview.TracedSend) bool {
		return !a.may(acl.TopicResource, s.Topic, acl.All)
	})
	t.Ends = slices.DeleteFunc(t.Ends, func(e overview.TracedEnd) bool {
		return !a.may(acl.TopicResource, e.Topic, acl.All)
	})
	t.Attempts = slices.DeleteFunc(t.Attempts, func(at *overview.TracedAttempt) bool {
		return !a.may(acl.GroupResource, at.Group, acl.All)
	})
	// Producers choose the ids, so sends to several topics may share one.
	t.Topic = ""
	for _, s := range t.Sends {
		t.Topic = s.Topic
	}
	return len(t.Sends)+len(t.Ends)+len(t.Attempts) > 0
}

// Since formats the time from the first send to at. It returns "" if either is unknown.
func (m tracedMessage) Since(at time.Time) string {
	if len(m.Sends) == 0 || at.IsZero() {
		return ""
	}
	return "+" + took(at.Sub(m.Sends[0].At))
}

// took formats a duration: 7 ms, 1.5 s.
func took(d time.Duration) string {
	switch {
	case d >= time.Minute:
		return d.Round(time.Second).String()
	case d >= time.Second:
		return rate(d.Seconds()) + " s"
	}
	return count(d.Milliseconds()) + " ms"
}
