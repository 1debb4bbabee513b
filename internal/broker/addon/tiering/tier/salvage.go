package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"rmq/engine"
	"rmq/message"
)

// save uploads what is left of the messages of the wreck. The objects come too late for their chain, so they get their
// own, which are sealed and expire like any other.
func (w *wreck) save(ctx context.Context) (chains []Chain, err error) {
	if w.chain < 0 {
		return nil, nil
	}
	var c cut
	defer c.free()
	for _, source := range []func(context.Context, *cut) ([]Ref, error){w.saveSound, w.saveLog} {
		objects, err := source(ctx, &c)
		if err != nil {
			return nil, err
		}
		if len(objects) > 0 {
			chains = append(chains, Chain{Class: classIn(w.ref.Key), Objects: objects})
		}
	}
	return chains, nil
}

// saveSound uploads the records of a corrupt object that have passed their checksums.
func (w *wreck) saveSound(ctx context.Context, c *cut) ([]Ref, error) {
	recs := make([]message.Record, len(w.sound))
	for i, b := range w.sound {
		if err := message.ParseRecord(b, &recs[i]); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(recs, func(a, b message.Record) int { return cmp.Compare(a.PhysicalOffset, b.PhysicalOffset) })
	c.reset()
	if err := c.reserve(len(w.bytes)); err != nil {
		return nil, err
	}
	for i := range recs {
		c.add(recs[i].PhysicalOffset, recs[i].Bytes(), &recs[i])
	}
	c.group()
	return w.putCut(ctx, c, w.ref.From, w.ref.To)
}

// saveLog uploads the range of the wreck as far as the log has it. It takes all topics, because their classes may have changed.
func (w *wreck) saveLog(ctx context.Context, c *cut) (objects []Ref, err error) {
	for from := max(w.ref.From, w.store.Begin()); from < w.ref.To; {
		to, err := c.read(ctx, w.Tier, from, min(from+w.o.ObjectBytes, w.ref.To))
		if to == from && errors.Is(err, engine.ErrRepairing) {
			return nil, fmt.Errorf("the log is corrupt there too; run 'mqadmin scrub --accept-loss' first: %w", err)
		}
		if to == from {
			return nil, cmp.Or(err, errInsideRecord)
		}
		refs, err := w.putCut(ctx, c, from, to)
		if err != nil {
			return nil, err
		}
		objects = append(objects, refs...)
		from = to
	}
	return objects, nil
}

// putCut writes a cut as one object, unless it is empty.
func (w *wreck) putCut(ctx context.Context, c *cut, from, to int64) ([]Ref, error) {
	if len(c.frames) == 0 {
		return nil, nil
	}
	o := c.layOut(slices.Clone(c.queues), w.o.now().UnixMilli())
	o.name(classIn(w.ref.Key), from, to, w.generation)
	return []Ref{o.ref}, o.put(ctx, w.dir)
}
