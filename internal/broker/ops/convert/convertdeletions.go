package convert

import (
	"rmq/engine"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/wire/codec"
)

// movedDeletions follows the table of deletions through a conversion, because its points are positions of the old log.
// Without new ones, the timed, delayed and half messages of a deleted topic would be delivered.
//
// A point moves to the first record of the table that has it. The topic has no new message before that record.
type movedDeletions struct {
	joiner tablelog.Joiner
	table  metadata.DeletionsFile    // with the points of the old log
	moved  map[engine.LogPoint]int64 // their positions in the new one
}

// add takes a record of the table, which is at pos in the new log. start is the start of the old one.
func (d *movedDeletions) add(rec []byte, pos, start int64) error {
	x, complete, err := d.joiner.Add(rec)
	if err != nil || !complete {
		return err
	}
	var f metadata.DeletionsFile
	if err := codec.DecodeBody(x.Bytes, &f); err != nil {
		return err
	}

	if d.moved == nil {
		d.moved = map[engine.LogPoint]int64{}
	}
	if x.Whole || d.table.Table == nil {
		d.table.Table = map[string]*metadata.Deletion{}
	}
	d.table.DataVersion = f.DataVersion
	for topic, c := range f.Table {
		if c == nil {
			delete(d.table.Table, topic)
			continue
		}
		d.table.Table[topic] = c
		// No record precedes a point before the start, and its first record may have expired.
		if _, seen := d.moved[c.Before]; !seen && c.Before.Pos > start {
			d.moved[c.Before] = pos
		}
	}
	return nil
}

// text returns the whole table for the new log, nil if the old one has none.
func (d *movedDeletions) text() []byte {
	if d.table.Table == nil {
		return nil
	}
	for _, c := range d.table.Table {
		if pos, ok := d.moved[c.Before]; ok {
			c.Before.Pos = pos
		}
	}
	return codec.EncodeBody(d.table)
}
