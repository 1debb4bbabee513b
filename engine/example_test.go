package engine_test

import (
	"context"
	"fmt"
	"os"

	"rmq/engine"
	"rmq/message"
)

// A durable queue without a broker. The second run resumes where the first has committed.
func Example() {
	dir, err := os.MkdirTemp("", "queue")
	must(err)
	defer os.RemoveAll(dir)
	runQueue(context.Background(), dir, "apples", "pears")
	runQueue(context.Background(), dir, "plums")
	// Output:
	// 0 apples
	// 1 pears
	// 2 plums
}

func runQueue(ctx context.Context, dir string, orders ...string) {
	s, err := engine.Open(ctx, engine.Options{
		Dir:          dir,
		SegmentBytes: 8 << 20,                                 // two segments are allocated at once
		Retention:    engine.RetentionOptions{Disabled: true}, // only Trim deletes messages
	})
	must(err)
	go func() {
		for _, order := range orders {
			_, err := s.AppendMessage(ctx, message.Message{Topic: "Orders", Body: []byte(order)}) // on disk when it returns
			must(err)
		}
	}()

	billing, err := s.Consumer("billing", "Orders", 0)
	must(err)
	for range orders {
		m, err := billing.Next(ctx) // waits at the tail
		must(err)
		fmt.Println(m.QueueOffset, string(m.Body))
	}
	must(billing.Commit(ctx))
	must(s.Trim(ctx))
	must(s.Close())
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
