package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/message"
)

var deadPage = &page{
	path:  "/dead",
	nav:   "/dead",
	file:  "dead.html",
	title: "Dead letters",
	view:  viewDead,
	actions: map[string]action{
		"again": resendChosen,
		"all":   resendAll,
	},
}

// deadView lists groups with dead letters, or the letters of one.
type deadView struct {
	pager
	Groups []topicRow // named by their groups

	Group       string
	Topic       string
	From, Until string // range of the times at which the letters were given up, as typed in the form
	Choose      bool
	listing
}

func viewDead(ctx context.Context, v *visit) (any, error) {
	if group := v.form.Get("group"); group != "" {
		return viewLetters(ctx, v, group)
	}
	groups, err := derived(ctx, v.Admin, message.DLQPrefix)
	if err != nil {
		return nil, err
	}

	d := &deadView{}
	groups, d.pager = part(groups, itself, v.form)
	topics := make([]string, len(groups))
	for i, g := range groups {
		topics[i] = message.DLQPrefix + g
	}
	d.Groups = askTopics(ctx, v.Admin, topics)
	for i := range d.Groups {
		d.Groups[i].Name = groups[i]
	}
	return d, nil
}

// viewLetters lists the dead letters of one group, between the times of the form.
func viewLetters(ctx context.Context, v *visit, group string) (any, error) {
	d := &deadView{
		Group:  group,
		Topic:  message.DLQPrefix + group,
		Choose: true,
		From:   v.form.Get("from"),
		Until:  v.form.Get("until"),
	}
	s, err := v.selection()
	if err != nil {
		return d, err
	}
	d.listing, err = browse(ctx, v, d.Topic, s, func(m *client.MessageExt) messageRow {
		row := newMessageRow(m)
		// The lookup needs an index. Without one, the row just has no mark.
		row.Resent, _ = v.Resent(ctx, group, m)
		return row
	})
	return d, err
}

// resending sends dead letters to their group again, each only once unless repeat is set. Its send method is safe for
// concurrent use.
type resending struct {
	v      *visit
	group  string
	repeat bool
	sent   atomic.Int64
	left   atomic.Int64 // left out because they were sent again before
	gone   atomic.Int64 // left out because their lite topics no longer have them
}

func newResending(v *visit) *resending {
	return &resending{
		v:      v,
		group:  v.form.Get("group"),
		repeat: v.form.Get("repeat") != "",
	}
}

// send gives one letter to the group again, or counts it as left out.
func (r *resending) send(ctx context.Context, letter *client.MessageExt) error {
	if !r.repeat {
		before, err := r.v.Resent(ctx, r.group, letter)
		if err != nil {
			return err
		}
		if before {
			r.left.Add(1)
			return nil
		}
	}
	switch err := r.v.ConsumeAgain(ctx, r.group, letter); {
	case errors.Is(err, client.ErrNotFound):
		r.gone.Add(1)
	case err != nil:
		return err
	default:
		r.sent.Add(1)
	}
	return nil
}

// result reports the counts. After an error the user can submit the same form again: no letter is sent twice.
func (r *resending) result(err error) (*text, error) {
	sent := r.sent.Load()
	left := r.left.Load()
	switch {
	case err != nil:
		return nil, say("messages sent to consumer group %s again: %s; send the rest once more, after this error: %s",
			r.group, sent, err)
	case r.gone.Load() > 0:
		return nil, say("messages sent to consumer group %s again: %s; not sent, as their lite topics no longer have them: %s",
			r.group, sent, r.gone.Load())
	case left > 0:
		return say("messages sent to consumer group %s again: %s; left out, as they were sent again before: %s",
			r.group, sent, left), nil
	default:
		return say("messages sent to consumer group %s again: %s", r.group, sent), nil
	}
}

// resendChosen sends the letters that the user has ticked. The form has their locations, see [placeOf].
func resendChosen(ctx context.Context, v *visit) (*text, error) {
	r := newResending(v)
	chosen := v.form["at"]
	if len(chosen) == 0 {
		return nil, say("nothing is sent: choose messages")
	}
	err := overview.Each(ctx, len(chosen), func(ctx context.Context, i int) error {
		m, err := place(ctx, v.Admin, message.DLQPrefix+r.group, chosen[i])
		if err != nil {
			return err
		}
		return r.send(ctx, m)
	})
	return r.result(err)
}

// resendAll sends the letters that were given up between two times, or all of them.
func resendAll(ctx context.Context, v *visit) (*text, error) {
	r := newResending(v)
	ask := say("Send all dead letters to the consumer group again?")
	if v.form.Get("from") != "" || v.form.Get("until") != "" {
		ask = say("Send all dead letters of this time to the consumer group again?")
	}
	if err := v.confirm(ask); err != nil {
		return nil, err
	}
	hidden, err := eachLetter(ctx, v, func(letters []*client.MessageExt) error {
		return overview.Each(ctx, len(letters), func(ctx context.Context, i int) error {
			return r.send(ctx, letters[i])
		})
	})
	return r.result(cmp.Or(err, hidden))
}

// eachLetter calls f with batches of the dead letters that the form selects: those of a group, between two times if the
// form has them. It leaves out letters that arrive while it runs. hidden is as for read.
func eachLetter(ctx context.Context, v *visit, f func([]*client.MessageExt) error) (hidden, err error) {
	from, until, err := v.between()
	if err != nil {
		return nil, err
	}
	if until.IsZero() {
		until = time.Now()
	}

	topic := message.DLQPrefix + v.form.Get("group")
	queues, err := v.Queues(ctx, topic)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(queues, client.MessageQueue.Compare)
	inQueue := make([]error, len(queues))
	for i, q := range queues {
		first, end, err := stretch(ctx, v.Client(), q, from, until)
		if err == nil {
			inQueue[i], err = read(ctx, v.Client(), q, first, end, f)
		}
		if err != nil {
			return nil, err
		}
	}
	return cmp.Or(inQueue...), nil
}

// exportDead writes a line of JSON for each dead letter of a group that the user may read.
func exportDead(ctx context.Context, v *visit, w io.Writer) error {
	out := json.NewEncoder(w)
	out.SetEscapeHTML(false)
	_, err := eachLetter(ctx, v, func(letters []*client.MessageExt) error {
		for _, m := range letters {
			if err := out.Encode(newDeadLine(m)); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

// deadLine is a dead letter in a download.
type deadLine struct {
	ID         string            `json:"id"`
	Topic      string            `json:"topic"` // the original topic
	Stored     time.Time         `json:"givenUp"`
	Born       time.Time         `json:"sent"`
	Properties map[string]string `json:"properties"`
	Text       *string           `json:"body,omitempty"`
	Bytes      []byte            `json:"bodyBase64,omitempty"` // set if the body is not text
}

func newDeadLine(m *client.MessageExt) deadLine {
	l := deadLine{
		ID:         m.ID(),
		Topic:      m.Property("RETRY_TOPIC"),
		Stored:     m.StoreTime,
		Born:       m.BornTime,
		Properties: m.PropertyMap(),
	}
	if !utf8.Valid(m.Body) {
		l.Bytes = m.Body
		return l
	}
	body := string(m.Body)
	l.Text = &body
	return l
}
