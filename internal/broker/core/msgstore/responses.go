package msgstore

import (
	"iter"

	"rmq/internal/base/memory"
	"rmq/internal/wire/remoting"
)

// Queued is the place of a message.
type Queued struct {
	Topic  string
	Queue  int32
	Offset int64
}

// AwaitRead waits for the memory of a response with any message from the disk.
func (s *Store) AwaitRead(c *remoting.Conn) memory.Reading {
	return s.env.Memory.AwaitRead(c.Done(), int64(s.env.Conf().MaxMessageSize), false)
}

// recentBytes at the end of the log are read by consumers that keep up.
const recentBytes = 32 << 20

// BeginRead is AwaitRead for a worker that others need, and a response that begins with one of next. Without ok the caller has to
// wait elsewhere: memory is in use, and such a message is both large and old.
func (s *Store) BeginRead(c *remoting.Conn, next iter.Seq[Queued]) (r memory.Reading, ok bool) {
	if r, ok = s.env.Memory.TryRead(int64(s.env.Conf().MaxMessageSize)); ok {
		return r, true
	}
	var largest int64
	for m := range next {
		entries, err := s.Local().Entries(m.Topic, m.Queue, m.Offset, 1)
		switch {
		case err != nil || len(entries) == 0 || entries[0].Size <= memory.SmallResponse:
		case entries[0].Offset < s.Max()-recentBytes:
			return r, false
		default:
			largest = max(largest, int64(entries[0].Size))
		}
	}
	if largest > 0 {
		r = s.env.Memory.AwaitRead(c.Done(), largest, true)
	}
	return r, true
}

// Backlogged reports whether a client should read its responses before it gets further messages. They would go to the spool.
func (s *Store) Backlogged(c *remoting.Conn) bool {
	const tolerated = 256 << 10
	return c.Full() || s.env.Memory.Out.Spool.Used() > 0 && c.Unsent() > tolerated
}
