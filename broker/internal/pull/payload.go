package pull

import (
	"slices"

	"rmq/engine"
	"rmq/engine/mappedfile"
	"rmq/message"
	"rmq/remoting"
)

// sendfileBytes is the length from which a run of records is sent straight from its file, with sendfile.
const sendfileBytes = 64 << 10

// Gather fills op.ranges with the records and returns their size in bytes. Each long run of records in a file, such as
// a producer's batch, becomes a range of that file. The others become as few ranges of memory as possible.
func (op *PullOp) Gather(r *engine.ReadResult) (size int) {
	op.ranges = op.ranges[:0]
	size = r.Bytes
	bodies := r.HaveBodies()
	var run fileRun
	r.EachRange(func(rec []byte, at engine.Range) {
		// A record without a body was stored when such messages were still accepted, or by another broker.
		if !bodies && !message.HasBody(rec) {
			op.endRun(&run)
			with := message.AppendEmptyBody(nil, rec)
			size += len(with) - len(rec)
			op.ranges = append(op.ranges, remoting.Range{Bytes: slices.Clip(with)})
			return
		}
		if at.File != run.File || at.Pos != run.Pos+int64(run.Len) {
			op.endRun(&run)
			run.File, run.Pos = at.File, at.Pos
			if run.before = len(op.ranges); run.before > 0 {
				run.lastBytes = len(op.ranges[run.before-1].Bytes)
			}
		}
		run.Len += at.Len
		op.addBytes(rec)
	})
	op.endRun(&run)
	return size
}

// fileRun is records that follow each other in a file.
type fileRun struct {
	engine.Range
	before    int // number of ranges when the run began
	lastBytes int // length of the last of them at that time; records of the run may have joined it since
}

// addBytes adds rec. Records that are adjacent in memory become one range, and in the newest part of the log most are.
func (op *PullOp) addBytes(rec []byte) {
	if n := len(op.ranges); n > 0 {
		prev := op.ranges[n-1].Bytes
		if end := len(prev); cap(prev) > end && &prev[:end+1][end] == &rec[0] {
			op.ranges[n-1].Bytes = prev[:end+len(rec)]
			return
		}
	}
	op.ranges = append(op.ranges, remoting.Range{Bytes: rec})
}

// endRun replaces the memory of a long run by a range of its file, and empties run.
func (op *PullOp) endRun(run *fileRun) {
	r := *run
	*run = fileRun{}
	if r.Len < sendfileBytes {
		return
	}
	file := segmentFile{r.File}
	if _, ok := file.Fd(); !ok {
		return
	}
	clear(op.ranges[r.before:])
	op.ranges = op.ranges[:r.before]
	if r.before > 0 {
		last := &op.ranges[r.before-1]
		last.Bytes = last.Bytes[:r.lastBytes]
	}
	op.ranges = append(op.ranges, remoting.Range{File: file, Offset: r.Pos - r.File.Start(), Len: r.Len})
}

// Ranges implements remoting.Payload.
func (op *PullOp) Ranges() []remoting.Range { return op.ranges }

// segmentFile adapts a segment of the log to [remoting.File].
type segmentFile struct {
	*mappedfile.MappedFile
}

// Fd implements remoting.File.
func (f segmentFile) Fd() (uintptr, bool) {
	return f.File().Fd()
}

// ReadAt implements remoting.File; off is a position in the file.
func (f segmentFile) ReadAt(p []byte, off int64) (int, error) {
	return f.MappedFile.ReadAt(p, f.Start()+off)
}
