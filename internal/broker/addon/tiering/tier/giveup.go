package tier

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/disk/evidence"
)

// Loss describes the messages that an operator gives up.
type Loss struct {
	Object string // as an operator finds it
	Cause  string // why it cannot be read
	// Oldest and Newest bound the store times of the lost messages, in ms. They are 0 if none is lost.
	Oldest, Newest int64
	Runs           []Run // the lost messages, if an index of them is left
}

// GiveUp makes all nodes pass over an object, page or list that cannot be read. name is its key, or a path or URL that ends
// with it. Messages that the log or the rest of the object still has are uploaded again. Without accept it only reports
// the loss. This node must lead.
func (t *Tier) GiveUp(ctx context.Context, name string, accept bool) (Loss, error) {
	parts := strings.Split(strings.TrimSuffix(name, ":"), "/")
	key := path.Join(parts[max(len(parts)-3, 0):]...)
	return t.order(ctx, func(ctx context.Context, l *leader) (Loss, error) {
		w := &wreck{leader: l}
		if err := w.locate(ctx, key); err != nil {
			return Loss{}, err
		}
		if err := w.confirm(ctx); err != nil {
			return Loss{}, err
		}
		hold := l.store.Hold(w.ref.From)
		defer hold.Release()
		loss, err := w.assess(ctx)
		if err != nil || !accept {
			return loss, err
		}
		if err := w.remove(ctx); err != nil {
			return Loss{}, err
		}
		l.logLoss(&loss)
		return loss, nil
	})
}

func (l *leader) logLoss(loss *Loss) {
	log := evidence.GiveUpObject.Record(l.o.Logger, 1).With("object", loss.Object, "why", loss.Cause)
	if loss.Newest == 0 {
		log.Warn("an operator has given up a part of the bucket: no message is lost")
		return
	}
	byTopic := map[string]int64{}
	for _, r := range loss.Runs {
		byTopic[r.Topic] += r.Next - r.First
	}
	if len(byTopic) > 0 {
		log = log.With("messages", byTopic)
	}
	log.Warn("an operator has given up a part of the bucket: consumers skip its messages",
		"oldest", stamp(loss.Oldest), "newest", stamp(loss.Newest))
}

// wreck is an object, page or list that is being given up.
type wreck struct {
	*leader
	ref Ref

	location
	pages []Ref // of its list

	cause error
	bytes []byte   // of an object, unverified
	sound [][]byte // the verified records in them
}

// location is the way from the manifest to a key. Each step is -1 where that level does not have it.
type location struct{ chain, list, page, child int }

// locate finds a key below the manifest.
func (w *wreck) locate(ctx context.Context, key string) (failure error) {
	find := func(refs []Ref) int {
		i := slices.IndexFunc(refs, func(r Ref) bool { return r.Key == key })
		if i >= 0 {
			w.ref = refs[i]
		}
		return i
	}
	from, _, _, _ := parseKey(key)
	// below returns the one of refs that has the range of the key, and its children.
	below := func(refs []Ref) (int, []Ref) {
		i := slices.IndexFunc(refs, func(r Ref) bool { return r.From <= from && from < r.To })
		if i < 0 {
			return i, nil
		}
		children, err := pagesIn(w.dir.directory(ctx, &refs[i]))
		if err != nil {
			failure = fmt.Errorf("the index above %s cannot be read; if that lasts, give it up instead: %w", key, err)
		}
		return i, children
	}

	m := w.current()
	for i, c := range m.Chains {
		if c.Class != classIn(key) {
			continue
		}
		w.location = location{chain: i, list: -1, page: -1, child: -1}
		if w.list = find(c.Lists); w.list >= 0 || find(c.Objects) >= 0 {
			return nil
		}
		w.list, w.pages = below(c.Lists)
		if w.page = find(w.pages); w.page >= 0 {
			return nil
		}
		var objects []Ref
		w.page, objects = below(w.pages)
		if w.child = find(objects); w.child >= 0 {
			return nil
		}
	}
	w.location = location{chain: -1, list: -1, page: -1, child: -1}
	for _, x := range m.Trash {
		if x.Key == key && x.Page != nil {
			w.ref = *x.Page
			return nil
		}
	}
	return cmp.Or(failure, fmt.Errorf("this broker does not use an object %q: name one that its log or 'mqadmin store verify' reports", key))
}

func (w *wreck) isObject() bool {
	return strings.HasPrefix(w.ref.Key, dataDir)
}

// confirm returns nil if several reads fail, with pauses, while the bucket responds to others.
func (w *wreck) confirm(ctx context.Context) error {
	for attempt := range time.Duration(brokenAttempts) {
		if !run.Sleep(ctx, attempt*leastPause*w.o.tick, nil) {
			return errDeposed
		}
		if w.cause = w.read(ctx); w.cause == nil {
			return fmt.Errorf("%s is sound, and is not given up", w.dir.name(w.ref.Key))
		}
		if err := w.readsOthers(ctx); err != nil {
			return fmt.Errorf("the whole bucket cannot be read, so the object may be sound: %w", err)
		}
	}
	return nil
}

// read verifies all bytes of the wreck.
func (w *wreck) read(ctx context.Context) error {
	if !w.isObject() {
		_, err := w.dir.eachRun(ctx, &w.ref, func(*Run) {})
		return err
	}
	b, err := w.dir.getWhole(ctx, w.ref.Key, min(w.ref.Bytes+1, maxSpan))
	if len(b) >= len(w.bytes) {
		w.bytes = b
	}
	if err != nil {
		return err
	}
	return new(verifier).content(b, &w.ref)
}

// assess sorts the messages of the wreck into sound and lost ones.
func (w *wreck) assess(ctx context.Context) (Loss, error) {
	loss := Loss{Object: w.dir.name(w.ref.Key), Cause: w.cause.Error()}
	if w.chain < 0 || w.ref.From >= w.store.Begin() {
		return loss, nil
	}
	index := &w.ref
	if w.child >= 0 {
		index = &w.pages[w.page]
	}
	_, err := w.dir.eachRun(ctx, index, func(r *Run) {
		if !r.empty() && r.child == max(w.child, 0) {
			w.assessRun(&loss, *r)
		}
	})
	switch {
	case err != nil && (w.child >= 0 || w.hasIndex()):
		return Loss{}, err
	case err == nil && !w.isObject():
		return Loss{}, fmt.Errorf("%s can be read again, and is not given up", loss.Object)
	case err != nil || len(loss.Runs) > 0:
		loss.Oldest = w.ref.Oldest
		loss.Newest = w.ref.Newest
	}
	return loss, nil
}

// hasIndex reports whether the bytes of the wreck have a sound index, so that a failure to read it is a passing one.
func (w *wreck) hasIndex() bool {
	d, err := parseSpan(w.bytes, w.ref.Dir, parseDirectory)
	if err != nil {
		return false
	}
	for _, block := range d.Index {
		if _, err := parseSpan(w.bytes, block.Span, func(b []byte) ([]byte, error) { return b, nil }); err != nil {
			return false
		}
	}
	return true
}

func (w *wreck) assessRun(loss *Loss, r Run) {
	if recs, err := parseSpan(w.bytes, r.span, splitRecords); err == nil {
		for i, end := range recs.starts[1:] {
			w.sound = append(w.sound, recs.b[recs.starts[i]:end])
		}
		return
	}
	localLow, _, _ := w.local.QueueRange(r.Topic, r.Queue)
	r.Next = min(r.Next, localLow)
	switch last := len(loss.Runs) - 1; {
	case r.Next <= r.First:
	case last >= 0 && loss.Runs[last].compareQueue(r.Topic, r.Queue) == 0 && loss.Runs[last].Next == r.First:
		loss.Runs[last].Next = r.Next
		loss.Runs[last].Newest = r.Newest
	default:
		loss.Runs = append(loss.Runs, r)
	}
}

// remove commits a manifest that has the saved messages in place of the wreck. Readers see a hole as expiry leaves one, so
// those of earlier releases pass over it too.
func (w *wreck) remove(ctx context.Context) error {
	saved, err := w.save(ctx)
	if err != nil {
		return err
	}
	trash := []string{w.ref.Key}
	amend := func(m *Manifest) {
		m.Amended = m.Seq
		if w.chain >= 0 {
			m.Chains[w.chain].Objects = without(m.Chains[w.chain].Objects, w.ref.Key)
		}
		m.Chains = append(m.Chains, saved...)
		m.Trash = slices.DeleteFunc(m.Trash, func(x Mention) bool { return x.Key == w.ref.Key })
		for _, key := range trash {
			m.Trash = append(m.Trash, Mention{Key: key, Seq: m.Seq})
		}
	}
	var pages []Ref
	switch {
	case w.list < 0:
		_, err := w.commit(ctx, amend)
		w.headWanted.Store(true)
		return err
	case w.child >= 0:
		trash = append(trash, w.pages[w.page].Key)
		if pages, err = w.rewritePage(ctx); err != nil {
			return err
		}
	case w.page >= 0:
		pages = without(w.pages, w.ref.Key)
	}
	return w.replaceList(ctx, w.chain, classIn(w.ref.Key), w.list, pages, amend)
}

// rewritePage writes the page of the wreck again without it, and returns the pages of its list.
func (w *wreck) rewritePage(ctx context.Context) ([]Ref, error) {
	old := w.pages[w.page]
	var index indexWriter
	d, err := w.dir.eachRun(ctx, &old, func(r *Run) {
		if r.child == w.child {
			// An empty run keeps the end of the queue, which a search over pages needs.
			*r = Run{Topic: r.Topic, Queue: r.Queue, First: r.Next, Next: r.Next, Oldest: r.Newest, Newest: r.Newest}
		} else if r.child > w.child {
			r.child--
		}
		index.add(r)
	})
	if err != nil || len(d.Children) == 1 {
		return without(w.pages, old.Key), err
	}
	index.endBlock()
	d = &directory{Children: without(d.Children, w.ref.Key), Index: index.blocks}
	w.pages[w.page], err = w.dir.putWithDirectory(ctx, pagesDir, classIn(old.Key), w.generation, index.buf, d)
	return w.pages, err
}
