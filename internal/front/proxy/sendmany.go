package proxy

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/names"
	v2 "rmq/internal/wire/v2"
	"rmq/message"
)

// The messages of one call share their syncs. Those of an order key form a lane, and so do the plain ones without a key. Lanes are
// sent concurrently, and each sends its messages in order, in batches where the broker takes those.

// mostBatchBytes bounds the copy that a batch needs.
const mostBatchBytes = 256 << 10

// isBatchable reports whether a message may be part of a batch.
func isBatchable(m *v2.Message) bool {
	p := m.SystemProperties
	kind := kindOf(p)
	// The properties of a larger one may be too long, which must not fail its neighbours.
	return p.BodyEncoding != v2.Encoding_GZIP && proto.Size(m)-len(m.Body) < message.MaxPropertiesBytes/2 &&
		(kind == v2.MessageType_NORMAL || kind == v2.MessageType_FIFO || kind == v2.MessageType_LITE)
}

// lanesOf returns the indexes of the messages of each lane.
func lanesOf(all []*v2.Message) (lanes [][]int) {
	byKey := map[string]int{}
	for i, m := range all {
		key := orderKey(m.SystemProperties)
		if key == "" && !isBatchable(m) {
			lanes = append(lanes, []int{i})
			continue
		}
		if _, ok := byKey[key]; !ok {
			byKey[key] = len(lanes)
			lanes = append(lanes, nil)
		}
		lanes[byKey[key]] = append(lanes[byKey[key]], i)
	}
	return lanes
}

// nextBatch returns the first messages of a lane that go into one request of at most so many bytes, and at least one.
func nextBatch(all []*v2.Message, lane []int, bytes int) []*v2.Message {
	const addedBytes = 512 // properties of the proxy, and the frame of an item
	var batch []*v2.Message
	for _, i := range lane {
		m := all[i]
		bytes -= proto.Size(m) + addedBytes
		if len(batch) > 0 && (bytes < 0 || !isBatchable(m) || !isBatchable(batch[0]) ||
			kindOf(m.SystemProperties) != kindOf(batch[0].SystemProperties)) {
			break
		}
		batch = append(batch, m)
	}
	return batch
}

// sendMany stores the messages of a call, and returns an entry for each.
func (s *Server) sendMany(ctx context.Context, c *client, r *route, topic string, all []*v2.Message) []*v2.SendResultEntry {
	// Batches wait for a quota one by one. They leave a third of the time for storing the rest.
	var waitsEnd time.Time
	if deadline, ok := ctx.Deadline(); ok {
		waitsEnd = deadline.Add(-time.Until(deadline) / 3)
	}
	bytes := min(mostBatchBytes, int(s.broker.Config().MaxMessageSize))
	if len(topic) > names.MaxTopicChars {
		bytes = 0 // the broker takes no batch for it
	}

	entries := make([]*v2.SendResultEntry, len(all))
	lanes := lanesOf(all)
	run.Each(len(lanes), func(n int) {
		var failed *v2.Status
		for lane, r := lanes[n], r; len(lane) > 0; {
			batch := nextBatch(all, lane, bytes)
			results := failures(batch, failed)
			if failed == nil {
				results, r = s.sendChecked(ctx, c, r, topic, batch, waitsEnd)
			}
			for k, e := range results {
				entries[lane[k]] = e
			}
			// Later messages of an order key would overtake the one that the client sends again.
			if st := results[0].Status; st.Code != v2.Code_OK && orderKey(batch[0].SystemProperties) != "" {
				failed = st
			}
			lane = lane[len(batch):]
		}
	})
	return entries
}

// failures returns the entries of messages that were not stored.
func failures(batch []*v2.Message, st *v2.Status) []*v2.SendResultEntry {
	return slices.Repeat([]*v2.SendResultEntry{{Status: st}}, len(batch))
}
