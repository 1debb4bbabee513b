package main

import (
	"context"
	"errors"
	"time"

	"rmq/internal/front/diagnose"
	"rmq/internal/wire/codec"
)

// bucketLoss reports what is, or would be, given up.
type bucketLoss struct {
	*codec.BucketLoss
	Done bool `json:"done"`
}

func (l bucketLoss) text(p *page) {
	at := func(millis int64) string { return time.UnixMilli(millis).Format(time.RFC3339Nano) }
	p.line("#Object\t%s", l.Object)
	p.line("#Cause\t%s", l.Cause)
	switch {
	case l.Newest == 0:
		p.line("#Lost\tno message")
	case l.Messages == 0:
		p.line("#Lost\tthe messages of its class stored from %s to %s; their index is lost too", at(l.Oldest), at(l.Newest))
	default:
		p.line("#Lost\t%s, stored between %s and %s", count(int(l.Messages), "message"), at(l.Oldest), at(l.Newest))
	}
	for _, r := range l.Ranges {
		p.line("#Offsets\t%d to %d of %s/%d", r.First, r.Last, r.Topic, r.QueueID)
	}
	if l.Done {
		p.line("success")
	}
}

func bucket(f *flags) action {
	do := f.choice("give-up", "renew")
	addr := f.needAddress("broker-addr", "`host:port` of the master, or of any member of the raft group")
	key := f.text("key", "k", "", "with give-up: `key` of the object, from the broker's log or 'store verify'")
	accept := f.flag("accept-loss", "f", "apply the change; otherwise only show what would be lost")
	return func(ctx context.Context, t *tool) (any, error) {
		if (*do == "give-up") != (*key != "") {
			return nil, usage("give -k (--key) to give an object up, and only then")
		}
		leader, err := leaderOf(ctx, t, *addr)
		if err != nil {
			return nil, err
		}
		out := bucketLoss{Done: *accept}
		if *do == "renew" {
			out.BucketLoss, err = diagnose.RenewBucket(ctx, t.admin, leader, *accept)
		} else {
			out.BucketLoss, err = diagnose.GiveUpObject(ctx, t.admin, leader, *key, *accept)
		}
		switch {
		case err != nil:
			return nil, err
		case !*accept:
			return out, errors.New("nothing was changed: repeat with --accept-loss")
		}
		return out, nil
	}
}
