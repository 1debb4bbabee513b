package storetool

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/disk/format"
	"rmq/message"
)

// Parts of a store that Dump shows.
const (
	partFiles      = "files"
	partManifest   = "manifest"
	partState      = "state"
	partCheckpoint = "checkpoint"
	partQueues     = "queues"
	partEntries    = "entries" // of consume queues
	partIndex      = "index"
	partKeys       = "keys"   // entries of the index
	partBroken     = "broken" // copies of what was cut out of the log
	partRecords    = "records"
)

// Parts lists them, in the order in which they are shown.
func Parts() []string {
	return []string{
		partManifest,
		partState,
		partCheckpoint,
		partFiles,
		partQueues,
		partEntries,
		partIndex,
		partKeys,
		partBroken,
		partRecords,
	}
}

// DumpOptions choose what to show.
type DumpOptions struct {
	Parts []string // nil: all but files, entries and keys
	JSON  bool     // one object a line

	Topic      string // "": all
	Queue      int32  // -1: all
	FromOffset int64  // queue offsets [FromOffset, ToOffset); ToOffset below 0: no end
	ToOffset   int64
	FromPos    int64 // records: log position of the first
	Limit      int64 // records, entries and keys shown of each part; 0: no limit
	BodyBytes  int   // bytes of each body to show
}

// The lines of a dump in JSON. Every line has a member "kind" as well.
type (
	fileLine struct {
		Kind string `json:"kind"`
		Path string `json:"path"`
		Size int64  `json:"size"`
		Used int64  `json:"used"` // end of the last byte that is not zero
	}
	checkpointLine struct {
		Kind          string `json:"kind"`
		Physic        int64  `json:"physicMsgTimestamp"`
		Logics        int64  `json:"logicsMsgTimestamp"`
		Index         int64  `json:"indexMsgTimestamp"`
		MasterFlushed int64  `json:"masterFlushedOffset"`
		Confirm       int64  `json:"confirmPhyOffset"`
		Abort         bool   `json:"abort"`
	}
	manifestLine struct {
		Kind string `json:"kind"`
		manifestFields
	}
	stateLine struct {
		Kind string `json:"kind"`
		stateFields
	}
	queueLine struct {
		Kind  string `json:"kind"`
		Topic string `json:"topic"`
		Queue int32  `json:"queue"`
		Min   int64  `json:"min"` // first entry that is no filler and whose record the log may hold
		Max   int64  `json:"max"` // after the last entry
		Files int    `json:"files"`
	}
	entryLine struct {
		Kind   string `json:"kind"`
		Topic  string `json:"topic"`
		Queue  int32  `json:"queue"`
		Offset int64  `json:"offset"`
		Pos    int64  `json:"pos"`
		Size   int32  `json:"size"`
		Tags   int64  `json:"tagsCode"`
		Filler bool   `json:"filler,omitempty"`
	}
	indexLine struct {
		Kind        string `json:"kind"`
		Path        string `json:"path"`
		BeginTime   int64  `json:"beginTimestamp"`
		EndTime     int64  `json:"endTimestamp"`
		BeginOffset int64  `json:"beginPhyOffset"`
		EndOffset   int64  `json:"endPhyOffset"`
		UsedSlots   int32  `json:"hashSlotCount"`
		Count       int32  `json:"indexCount"`
	}
	keyLine struct {
		Kind    string `json:"kind"`
		Path    string `json:"path"`
		Number  int32  `json:"number"`
		Hash    int32  `json:"hash"`
		Pos     int64  `json:"pos"`
		Seconds int32  `json:"seconds"`
		Prev    int32  `json:"previous"`
	}
	recordLine struct {
		Kind       string            `json:"kind"`
		Pos        int64             `json:"pos"`
		Size       int32             `json:"size"`
		Version    int               `json:"version"`
		Topic      string            `json:"topic"`
		Queue      int32             `json:"queue"`
		Offset     int64             `json:"offset"`
		ID         string            `json:"id"`
		StoreTime  int64             `json:"storeTimestamp"`
		BornTime   int64             `json:"bornTimestamp"`
		StoreHost  string            `json:"storeHost"`
		BornHost   string            `json:"bornHost"`
		Flag       int32             `json:"flag"`
		SysFlag    int32             `json:"sysFlag"`
		Reconsume  int32             `json:"reconsumeTimes"`
		Prepared   int64             `json:"preparedTransactionOffset"`
		BodyCRC    uint32            `json:"bodyCRC"`
		BodyBytes  int               `json:"bodyBytes"`
		Body       []byte            `json:"body,omitempty"`
		Properties map[string]string `json:"properties,omitempty"`
	}
	brokenLine struct {
		Kind     string `json:"kind"`
		Path     string `json:"path"`
		From     int64  `json:"from"` // log positions
		To       int64  `json:"to"`
		Messages int64  `json:"messages"`
	}
	damageLine struct {
		Kind  string `json:"kind"`
		From  int64  `json:"from"`
		To    int64  `json:"to"`
		What  string `json:"what"`
		Bytes int64  `json:"bytes"`
	}
)

// dumper writes lines.
type dumper struct {
	s   *Store
	o   DumpOptions
	w   *bufio.Writer
	enc *json.Encoder
	n   int64 // lines of the current part
}

// Dump writes the content of the store to w, right or wrong. Bytes that cannot be read as a record are shown as damage.
// The error comes from the file system, w or ctx, or names a part that does not exist.
func (s *Store) Dump(ctx context.Context, w io.Writer, o DumpOptions) error {
	if len(o.Parts) == 0 {
		o.Parts = slices.DeleteFunc(Parts(), func(p string) bool { return p == partFiles || p == partEntries || p == partKeys })
	}
	if s.cut {
		o.Parts = []string{partBroken, partRecords}
	}
	for _, p := range o.Parts {
		if !slices.Contains(Parts(), p) {
			choices := strings.Join(Parts(), ", ")
			return inputError(fmt.Sprintf("no part %q: choose from %s", p, choices))
		}
	}

	d := &dumper{
		s: s,
		o: o,
		w: bufio.NewWriterSize(w, 64<<10),
	}
	d.enc = json.NewEncoder(d.w)
	d.enc.SetEscapeHTML(false)
	for _, p := range Parts() {
		if !slices.Contains(o.Parts, p) {
			continue
		}
		d.n = 0
		err := d.part(ctx, p)
		if err != nil && !errors.Is(err, errStop) {
			return err
		}
	}
	return errors.Join(d.w.Flush(), s.disk.err())
}

// part writes one part of the dump. It returns errStop if the part has reached DumpOptions.Limit.
func (d *dumper) part(ctx context.Context, p string) error {
	switch p {
	case partManifest:
		return d.manifest()
	case partState:
		if st := d.s.state; st != nil {
			return d.line(stateLine{"state", shownState(st)},
				"state seq=%d start=%d flushed=%d dispatched=%d confirm=%d index-end=%d clean=%t last=%s boot=%s",
				st.Seq, st.Start, st.Flushed, st.Dispatched, st.Confirm, st.IndexEnd,
				st.Clean, when(st.LastTime), st.BootID)
		}
	case partCheckpoint:
		if p := d.s.page; d.s.checkpoint != nil {
			line := checkpointLine{
				Kind:          "checkpoint",
				Physic:        p.Physic,
				Logics:        p.Logics,
				Index:         p.Index,
				MasterFlushed: p.MasterFlushed,
				Confirm:       p.Confirm,
				Abort:         d.s.aborted,
			}
			return d.line(line, "checkpoint log=%s queues=%s index=%s master-flushed=%d confirm=%d abort=%t",
				when(p.Physic), when(p.Logics), when(p.Index), p.MasterFlushed, p.Confirm, d.s.aborted)
		}
	case partFiles:
		return d.files(ctx)
	case partQueues, partEntries:
		return d.queues(ctx, p == partEntries)
	case partIndex:
		return d.index()
	case partKeys:
		return d.keys(ctx)
	case partBroken:
		return d.broken(ctx)
	case partRecords:
		return d.records(ctx)
	}
	return nil
}

// line writes one line: v as JSON, or else the formatted text.
func (d *dumper) line(v any, text string, args ...any) error {
	if d.o.JSON {
		return d.enc.Encode(v)
	}
	_, err := fmt.Fprintf(d.w, text+"\n", args...)
	return err
}

// counted writes a line, and returns errStop when the current part has reached its limit.
func (d *dumper) counted(v any, text string, args ...any) error {
	if err := d.line(v, text, args...); err != nil {
		return err
	}
	d.n++
	if d.o.Limit > 0 && d.n >= d.o.Limit {
		return errStop
	}
	return nil
}

// when formats a time in milliseconds for people.
func when(ms int64) string {
	if ms == 0 {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

// manifest writes the manifest or its damage. Without a manifest it writes the sizes that the files have.
func (d *dumper) manifest() error {
	m := d.s.manifest
	switch {
	case d.s.manifestErr != nil:
		line := damageLine{
			Kind: "damage",
			What: "manifest: " + d.s.manifestErr.Error(),
		}
		return d.line(line, "manifest: %v", d.s.manifestErr)
	case m == nil:
		o := &d.s.o
		sizes := map[string]any{
			"kind":            "sizes",
			"segmentBytes":    o.SegmentBytes,
			"queueFileBytes":  o.QueueFileBytes,
			"maxHashSlots":    o.MaxHashSlots,
			"maxIndexEntries": o.MaxIndexEntries,
		}
		return d.line(sizes,
			"no manifest: a directory of Apache RocketMQ; "+
				"sizes from its files: segments=%d queue-files=%d slots=%d entries=%d",
			o.SegmentBytes, o.QueueFileBytes, o.MaxHashSlots, o.MaxIndexEntries)
	}
	shown := manifestFields{m.FormatVersion, m.Format, m.StoreUUID, m.Cluster, m.SegmentBytes, m.QueueFileBytes, m.MaxHashSlots, m.MaxIndexEntries}
	return d.line(manifestLine{"manifest", shown},
		"manifest format=%d uuid=%s cluster=%q segments=%d queue-files=%d slots=%d entries=%d",
		m.FormatVersion, m.StoreUUID, m.Cluster, m.SegmentBytes, m.QueueFileBytes, m.MaxHashSlots, m.MaxIndexEntries)
}

// files writes a line for each file of the log, the queues and the index.
func (d *dumper) files(ctx context.Context) error {
	var all []file
	for _, x := range d.s.segments {
		all = append(all, x.file)
	}
	for _, q := range d.s.queues {
		all = append(all, q.files...)
	}
	all = append(all, d.s.indexes...)

	for _, x := range all {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		used, err := d.s.usedInFile(x.path, 0, x.size)
		if err != nil {
			return err
		}
		line := fileLine{
			Kind: "file",
			Path: x.path,
			Size: x.size,
			Used: used,
		}
		if err := d.line(line, "file %s size=%d used=%d", x.path, x.size, used); err != nil {
			return err
		}
	}
	return nil
}

// wants reports whether the options select a queue.
func (d *dumper) wants(topic string, id int32) bool {
	topicOK := d.o.Topic == "" || d.o.Topic == topic
	queueOK := d.o.Queue < 0 || d.o.Queue == id
	return topicOK && queueOK
}

// wantsOffset reports whether the options select the queue offset n.
func (d *dumper) wantsOffset(n int64) bool {
	beforeEnd := d.o.ToOffset < 0 || n < d.o.ToOffset
	return n >= d.o.FromOffset && beforeEnd
}

// queues calls queue for each selected queue, including those that are only in the journal.
func (d *dumper) queues(ctx context.Context, entries bool) error {
	for _, k := range d.s.storedQueues() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !d.wants(k.topic, k.id) {
			continue
		}
		if err := d.queue(k, entries); err != nil {
			return err
		}
	}
	return nil
}

// queue writes the entries of one queue if entries is set, and else a line with its bounds.
func (d *dumper) queue(k queueKey, entries bool) error {
	v := d.s.queueView(k.topic, k.id)
	q := queueLine{
		Kind:  "queue",
		Topic: k.topic,
		Queue: k.id,
		Min:   -1,
		Files: len(v.files),
	}
	from := v.first()
	end, err := v.end(from)
	if err != nil {
		return err
	}
	q.Max = end

	visit := func(n int64, e format.CQEntry) error {
		// Fillers and entries of expired records come before the first message that can be read.
		readable := e.Valid() && !e.IsFiller() && e.Offset >= d.s.low()
		if q.Min < 0 && readable {
			q.Min = n
			if !entries {
				return errStop
			}
		}
		if entries && d.wantsOffset(n) {
			line := entryLine{
				Kind:   "entry",
				Topic:  k.topic,
				Queue:  k.id,
				Offset: n,
				Pos:    e.Offset,
				Size:   e.Size,
				Tags:   e.TagsHash,
				Filler: e.IsFiller(),
			}
			return d.counted(line, "entry %s/%d@%d pos=%d size=%d tags-code=%d",
				k.topic, k.id, n, e.Offset, e.Size, e.TagsHash)
		}
		return nil
	}
	err = v.entries(from, end, visit)
	failed := err != nil && !errors.Is(err, errStop)
	if entries || failed {
		return err
	}
	if q.Min < 0 {
		q.Min = q.Max
	}
	return d.line(q, "queue %s/%d min=%d max=%d files=%d", q.Topic, q.Queue, q.Min, q.Max, q.Files)
}

// index writes the head of each index file.
func (d *dumper) index() error {
	for _, x := range d.s.indexes {
		var b [format.IndexHeaderBytes]byte
		if err := d.s.readInto(x.path, b[:], 0); err != nil {
			return err
		}
		h, _ := format.ParseIndexHeader(b[:]) // b is long enough

		line := indexLine{
			Kind:        "index",
			Path:        x.path,
			BeginTime:   h.BeginTime,
			EndTime:     h.EndTime,
			BeginOffset: h.BeginOffset,
			EndOffset:   h.EndOffset,
			UsedSlots:   h.UsedSlots,
			Count:       h.Count,
		}
		err := d.line(line, "index %s from=%s to=%s begin=%d end=%d slots=%d next=%d",
			x.path, when(h.BeginTime), when(h.EndTime), h.BeginOffset, h.EndOffset, h.UsedSlots, h.Count)
		if err != nil {
			return err
		}
	}
	return nil
}

// keys writes the index entries of the records from DumpOptions.FromPos on.
func (d *dumper) keys(ctx context.Context) error {
	c := &indexCursor{s: d.s, add: func(Finding) {}} // faults are left to verify
	for {
		if err := c.advance(); err != nil || !c.ok {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if c.e.Offset < d.o.FromPos {
			continue
		}

		line := keyLine{
			Kind:    "key",
			Path:    c.file.path,
			Number:  c.n,
			Hash:    c.e.Hash,
			Pos:     c.e.Offset,
			Seconds: c.e.SecondsDiff,
			Prev:    c.e.Prev,
		}
		err := d.counted(line, "key %s #%d hash=%d pos=%d seconds=%d previous=%d",
			path.Base(line.Path), line.Number, line.Hash, line.Pos, line.Seconds, line.Prev)
		if err != nil {
			return err
		}
	}
}

// broken writes a line for each copy in rmq/broken, with the number of its messages.
func (d *dumper) broken(ctx context.Context) error {
	cuts := []*Store{d.s}
	if !d.s.cut {
		var err error
		if cuts, err = OpenCuts(d.s.Options()); err != nil {
			if errors.Is(err, ErrNoStore) {
				err = nil
			}
			return err
		}
	}
	for _, cut := range cuts {
		seg := cut.segments[0]
		n := int64(0)
		err := cut.Records(ctx, func(*message.Record) error {
			n++
			return nil
		})
		if err != nil {
			return err
		}
		end := seg.start + seg.size
		line := brokenLine{
			Kind:     "broken",
			Path:     seg.path,
			From:     seg.start,
			To:       end,
			Messages: n,
		}
		err = d.line(line, "broken %s from=%d to=%d messages=%d", seg.path, seg.start, end, n)
		if err != nil {
			return err
		}
	}
	return nil
}

// records writes the selected records, the damage between them, and any bytes after the last one.
func (d *dumper) records(ctx context.Context) error {
	from := max(d.o.FromPos, d.s.begin())
	var batch message.InnerBatch
	tail, err := d.s.walk(ctx, from, visitor{
		record: func(pos int64, _ []byte, r *message.Record) error {
			if r.IsFiller() {
				return d.void("filler", pos, pos+int64(r.Size), "in place of lost records")
			}
			if !d.wants(string(r.Topic), r.QueueID) {
				return nil
			}
			return batch.Each(r, func(m *message.Record) error {
				if !d.wantsOffset(m.QueueOffset) {
					return nil
				}
				return d.record(pos+m.QueueOffset-r.QueueOffset, m)
			})
		},
		damaged: func(x damage) error {
			return d.void("damage", x.from, x.to, x.err.Error())
		},
	})
	if err != nil || tail.used == tail.end {
		return err
	}
	return d.void("tail", tail.end, tail.used, tail.err.Error())
}

// void writes a line for a range without records. It is shown for every selection: it may stand for any record.
func (d *dumper) void(kind string, from, to int64, what string) error {
	line := damageLine{
		Kind:  kind,
		From:  from,
		To:    to,
		What:  what,
		Bytes: to - from,
	}
	return d.line(line, "%s %d to %d: %s", kind, from, to, what)
}

func (d *dumper) record(pos int64, r *message.Record) error {
	version := 1
	if r.Magic == message.MagicV2 {
		version = 2
	}
	shown := max(d.o.BodyBytes, 0)
	body := r.Body[:min(len(r.Body), shown)]

	if !d.o.JSON {
		// Values and body are quoted because they may hold any bytes, including line breaks.
		var b strings.Builder
		r.Properties.Each(func(name, value []byte) bool {
			fmt.Fprintf(&b, " %s=%s", strings.Trim(strconv.Quote(string(name)), `"`), strconv.Quote(string(value)))
			return true
		})
		if d.o.BodyBytes > 0 {
			b.WriteString(" body=" + strconv.Quote(string(body)))
		}
		return d.counted(nil, "record %d size=%d v%d %s/%d@%d stored=%s born=%s store-host=%v born-host=%v "+
			"flag=%d sys-flag=%#x reconsume=%d prepared=%d crc=%d body-bytes=%d%s",
			pos, r.Size, version, r.Topic, r.QueueID, r.QueueOffset,
			when(r.StoreTimestamp), when(r.BornTimestamp),
			message.Host(r.StoreHost), message.Host(r.BornHost),
			r.Flag, int32(r.SysFlag), r.ReconsumeTimes, r.PreparedTransactionOffset,
			r.BodyCRC, len(r.Body), b.String())
	}

	l := recordLine{
		Kind:      "record",
		Pos:       pos,
		Size:      r.Size,
		Version:   version,
		Topic:     string(r.Topic),
		Queue:     r.QueueID,
		Offset:    r.QueueOffset,
		ID:        string(message.AppendRawID(nil, r.StoreHost, r.PhysicalOffset)),
		StoreTime: r.StoreTimestamp,
		BornTime:  r.BornTimestamp,
		StoreHost: message.Host(r.StoreHost).String(),
		BornHost:  message.Host(r.BornHost).String(),
		Flag:      r.Flag,
		SysFlag:   int32(r.SysFlag),
		Reconsume: r.ReconsumeTimes,
		Prepared:  r.PreparedTransactionOffset,
		BodyCRC:   r.BodyCRC,
		BodyBytes: len(r.Body),
		Body:      body,
	}
	r.Properties.Each(func(name, value []byte) bool {
		if l.Properties == nil {
			l.Properties = map[string]string{}
		}
		l.Properties[string(name)] = string(value)
		return true
	})
	return d.counted(l, "")
}
