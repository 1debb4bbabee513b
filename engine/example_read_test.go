package engine_test

import (
	"context"
	"fmt"
	"os"

	"rmq/engine"
	"rmq/message"
)

// A read without a copy.
func ExampleStore_Read() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "store")
	must(err)
	defer os.RemoveAll(dir)
	s, err := engine.Open(ctx, engine.Options{Dir: dir, SegmentBytes: 1 << 20, Retention: engine.RetentionOptions{Disabled: true}})
	must(err)
	defer s.Close()
	res, err := s.AppendMessage(ctx, message.Message{Topic: "Orders", Body: []byte("hello")})
	must(err)
	must(s.WaitDispatched(ctx, "Orders", 0, res.QueueOffset+1))

	var r engine.ReadResult
	defer r.Release()
	must(s.Read(&r, &engine.ReadQuery{Topic: "Orders", Offset: res.QueueOffset, MaxCount: 32, MaxBytes: 64 << 10, Borrow: true}))
	var bodies []string
	must(r.Use(func() { // touching borrowed bytes outside Use can crash the process
		r.Each(func(rec []byte) {
			var m message.Record
			must(message.ParseRecord(rec, &m))
			bodies = append(bodies, string(m.Body))
		})
	}))
	fmt.Println(bodies)
	// Output: [hello]
}
