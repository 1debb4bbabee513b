package engine_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"os"

	"rmq/engine"
	"rmq/message"
)

// A store without a broker: write a message, and read it back.
func Example() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := writeAndRead(context.Background(), dir); err != nil {
		log.Print(err)
	}
	// Output: Orders, queue 0, offset 0: hello
}

func writeAndRead(ctx context.Context, dir string) (err error) {
	s, err := engine.Open(ctx, engine.Options{
		Dir:          dir,
		Flush:        engine.SyncFlush,
		SegmentBytes: 1 << 20,
		// By default a store deletes messages after 72 hours, and at any age once its disk is 85 % full, even if it
		// was opened only to read. Without a Logger it does so silently.
		Retention: engine.RetentionOptions{Disabled: true},
	})
	if err != nil {
		return err
	}
	defer func() {
		if cerr := s.Close(); err == nil {
			err = cerr
		}
	}()
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	rec, err := message.AppendRecord(nil, &message.Message{
		Topic:     "Orders",
		Body:      []byte("hello"),
		BornHost:  host,
		StoreHost: host,
	})
	if err != nil {
		return err
	}
	res, err := s.Append(ctx, rec) // on disk when it returns
	if err != nil {
		return err
	}
	// A message can be read by queue offset shortly after it is in the log.
	if err := s.WaitDispatched(ctx, "Orders", 0, res.QueueOffset+1); err != nil {
		return err
	}
	// Borrow reads without a copy. Without it, or with Get, the records need no Use and are valid until Release.
	var r engine.ReadResult
	defer r.Release()
	query := engine.ReadQuery{Topic: "Orders", Offset: res.QueueOffset, MaxCount: 32, MaxBytes: 64 << 10, Borrow: true}
	if err := s.Read(&r, &query); err != nil {
		return err
	}
	var text []byte
	revoked := r.Use(func() {
		r.Each(func(rec []byte) {
			var m message.Record
			if err = message.ParseRecord(rec, &m); err == nil {
				text = fmt.Appendf(text, "%s, queue %d, offset %d: %s\n", m.Topic, m.QueueID, m.QueueOffset, m.Body)
			}
		})
	})
	fmt.Printf("%s", text)
	return errors.Join(err, revoked)
}
