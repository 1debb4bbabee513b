package traffic

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"math"
	"slices"
	"time"
)

// Bounds on memory.
const (
	maxUnsortedRows = 5_000_000 // of 32 bytes each
	maxNames        = 5_000_000 // of topics and producers together
)

// Summary describes a whole trace.
type Summary struct {
	Messages  int64
	Bytes     int64         // of all bodies
	Span      time.Duration // from the first message to the last
	Topics    int
	Queues    int // the highest id of any topic, plus one
	Producers int
	MinSize   int
	MaxSize   int
	Sum       uint64 // a checksum of the messages, however the file spells them
}

// File is a trace that has been checked. Safe for concurrent use.
type File struct {
	Summary

	path      string
	layout    *layout
	start     time.Duration // the earliest time
	sorted    []row         // nil if the file is in order, and so can be streamed
	topics    numbering
	producers numbering
}

// numbering counts ids from 0 in the order of their appearance, so that a filtered trace has no unused topics.
type numbering map[nameID]int

func (n numbering) add(id nameID) {
	if _, known := n[id]; !known {
		n[id] = len(n)
	}
}

// Scan reads and checks a whole trace. One without messages is an error, and so is one with two possible meanings.
func Scan(path string) (*File, error) {
	l, err := surveyFile(path)
	if err != nil {
		return nil, inFile(path, err)
	}
	f := &File{path: path, layout: l, topics: numbering{}, producers: numbering{}}
	f.start, _ = l.duration(l.times.low) // readRow reports an overflow, with its line
	if l.times.falls {
		if err := f.sort(); err != nil {
			return nil, inFile(path, err)
		}
	}
	if err := f.summarize(); err != nil {
		return nil, inFile(path, err)
	}
	return f, nil
}

// eachRow visits as many rows as the survey has counted.
func (f *File) eachRow(visit func(row) error) error {
	r, err := f.Open()
	if err != nil {
		return err
	}
	defer r.Close()
	for range f.layout.rows {
		next, err := r.nextRow()
		if errors.Is(err, io.EOF) {
			return f.changed()
		}
		if err != nil {
			return err
		}
		if err := visit(next); err != nil {
			return err
		}
	}
	return nil
}

// sort loads the rows into memory, in the order of their times.
func (f *File) sort() error {
	if f.layout.rows > maxUnsortedRows {
		return fmt.Errorf("%s has %d rows that are not in order, above %d: sort them by %.40s, oldest first",
			f.path, f.layout.rows, maxUnsortedRows, f.layout.header.columns[colTime].title)
	}
	rows := make([]row, 0, f.layout.rows)
	err := f.eachRow(func(r row) error {
		rows = append(rows, r)
		return nil
	})
	if err != nil {
		return err
	}
	if newestFirst := !f.layout.times.rises; newestFirst {
		slices.Reverse(rows) // also those of the same time
	}
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Compare(a.at, b.at) })
	f.sorted = rows
	return nil
}

// summarize numbers the topics and producers, and fills in the summary.
func (f *File) summarize() error {
	f.MinSize = math.MaxInt
	polynomial := crc64.MakeTable(crc64.ECMA)
	var text []byte
	return f.eachRow(func(r row) error {
		f.topics.add(r.topic)
		f.producers.add(r.producer)
		if len(f.topics)+len(f.producers) > maxNames {
			return fmt.Errorf("%s has more than %d topics and producers: trace a shorter time, or remove one of these columns", f.path, maxNames)
		}
		m, err := f.message(r)
		if err != nil {
			return err
		}
		f.Messages++
		f.Bytes += int64(m.SizeBytes)
		f.Span = m.At
		f.Topics = len(f.topics)
		f.Queues = max(f.Queues, m.Queue+1)
		f.Producers = len(f.producers)
		f.MinSize = min(f.MinSize, m.SizeBytes)
		f.MaxSize = max(f.MaxSize, m.SizeBytes)
		text = m.appendRow(text[:0])
		f.Sum = crc64.Update(f.Sum, polynomial, text)
		return nil
	})
}
