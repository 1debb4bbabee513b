package pull

import (
	"slices"

	"rmq/engine"
	"rmq/message"
)

// Gather fills op.ranges with the records, in as few ranges as possible, and returns their size in bytes.
func (op *PullOp) Gather(r *engine.ReadResult) (size int) {
	op.ranges = op.ranges[:0]
	bodies := r.HaveBodies()
	r.Each(func(rec []byte) {
		// A record without a body was stored when such messages were still accepted, or by another broker.
		if !bodies && !message.HasBody(rec) {
			rec = slices.Clip(message.AppendEmptyBody(nil, rec))
		}
		size += len(rec)
		op.addBytes(rec)
	})
	return size
}

// addBytes adds rec. Records that are adjacent in memory become one range, as those of a producer's batch do.
func (op *PullOp) addBytes(rec []byte) {
	if n := len(op.ranges); n > 0 {
		prev := op.ranges[n-1]
		if end := len(prev); cap(prev) > end && &prev[:end+1][end] == &rec[0] {
			op.ranges[n-1] = prev[:end+len(rec)]
			return
		}
	}
	op.ranges = append(op.ranges, rec)
}

// Ranges implements remoting.Payload.
func (op *PullOp) Ranges() [][]byte { return op.ranges }
