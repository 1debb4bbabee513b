package repair

import (
	"bytes"
	"context"
	"encoding/binary"
	"path"
	"slices"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/disk"
	"rmq/engine/internal/frame"
	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs"
)

// A start does not wait for other nodes because the last frame is corrupt: it truncates the frame, and the node catches
// up. But that frame may be corrupt on all of them. So each keeps its copy in <root>/rmq/dropped until its log grows, and
// serves it as if it were still in the log. The node that starts last then sees all copies, and merges them.
//
//	0           8
//	+-----------+-----------------+
//	| position  | corrupt bytes   |
//	+-----------+-----------------+

const droppedHeadBytes = 8

func droppedPath(o *commitlog.Options) string {
	return path.Join(layout.OwnDir(o.Dir), layout.Dropped)
}

// offerDropped keeps the corrupt end [from, to) of the log for the other nodes, before it is truncated.
func (h *Healer) offerDropped(from, to int64) error {
	to = min(to, from+maxMergeBytes)
	file := h.log.FileCopy()
	b := disk.TrimZeros(file.Bytes(from, int(to-from), to))
	if len(b) == 0 {
		return file.Err
	}
	head := binary.BigEndian.AppendUint64(nil, uint64(from))
	return vfs.ReplaceFile(h.o.FS, droppedPath(h.o.Options), append(head, b...))
}

// loadDropped returns the content of the file; b is nil if there is none.
func loadDropped(o *commitlog.Options) (from int64, b []byte, err error) {
	b, err = disk.ReadFileOrNone(o.FS, droppedPath(o))
	if err != nil || len(b) <= droppedHeadBytes {
		return 0, nil, err
	}
	return int64(binary.BigEndian.Uint64(b)), b[droppedHeadBytes:], nil
}

// overlayDropped copies the dropped end of the log into b, the bytes at pos, unless another frame has taken its place.
func overlayDropped(o *commitlog.Options, pos int64, b []byte) error {
	if o.Dir == "" || len(b) == 0 {
		return nil
	}
	from, dropped, err := loadDropped(o)
	if err != nil || from < 0 || from >= pos+int64(len(b)) || from+int64(len(dropped)) <= pos {
		return err
	}
	head, err := ReadFiles(o, from, frame.BlankBytes)
	if err == nil && len(disk.TrimZeros(head)) == 0 {
		copy(b[max(from-pos, 0):], dropped[max(pos-from, 0):])
	}
	return err
}

// withdrawDropped removes the file once the log has grown over its position.
func (h *Healer) withdrawDropped(ctx context.Context) error {
	from, b, err := loadDropped(h.o.Options)
	if err != nil {
		from = h.log.Written.Load()
	}
	exists := b != nil || err != nil
	if grown := exists && h.log.Written.Wait(ctx, from+1) == nil; !grown {
		return nil
	}
	if err := disk.RemoveIfThere(h.o.FS, droppedPath(h.o.Options)); err != nil {
		h.o.Logger.Warn("cannot remove the copy of a truncated frame", "err", err)
	}
	return nil
}

// salvageEnd keeps the sound records of a unit at the end of the log, which a survey has proven corrupt in every copy.
// It returns errNoCopy if the unit is to be truncated instead.
func (r *repair) salvageEnd() error {
	l := r.h.log
	if l.Units == nil {
		return errNoCopy
	}
	head := bytes.Clone(r.file.Bytes(r.from, frame.HeadBytes, r.from+frame.HeadBytes))
	n, err := l.Units.Unit(head, r.from)
	end := r.from + int64(n)
	if err != nil || n == 0 || n > maxMergeBytes || end > min(r.limit, l.SegmentEnd(r.from)) {
		return errNoCopy
	}

	// A replica with a sound frame from here on has gone on without this one, or is going to supply it.
	answered := false
	for _, src := range r.sources[ownSources:] {
		if _, goesOn := src.NextSound(r.from, max(end, r.to)+1, r.limit); goesOn {
			return errNoCopy
		}
		answered = answered || src.hasLog
		if bytes.HasPrefix(src.Bytes(r.from, identityBytes, end), head[:min(len(head), identityBytes)]) {
			src.shared = max(src.shared, end)
		}
	}
	hasRecords := func(b []byte) bool { return r.h.log.CountSound(b, r.from) > 0 }
	if !answered || !slices.ContainsFunc(r.copies(r.from, n, false), hasRecords) {
		return errNoCopy
	}

	r.mayFill = true
	defer func() { r.mayFill = false }()
	return r.fill(r.from, loss{to: end}, nil)
}
