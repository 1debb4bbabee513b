package traffic

import (
	"fmt"
	"io"
	"time"
)

// Reader reads the messages of a trace in the order of their times. Not for concurrent use.
type Reader struct {
	file   *File
	table  *table // nil if the rows are in memory
	sorted []row  // those that are left
}

// Open begins at the first message.
func (f *File) Open() (*Reader, error) {
	if f.sorted != nil {
		return &Reader{file: f, sorted: f.sorted}, nil
	}
	t, err := openTable(f.path, &f.layout.header)
	if err != nil {
		return nil, err
	}
	return &Reader{file: f, table: t}, nil
}

// Close closes the file.
func (r *Reader) Close() {
	if r.table != nil {
		r.table.close()
	}
}

// Next returns the next message, or io.EOF after the last. Topics and producers are numbered from 0 in the order of their
// appearance. It allocates nothing.
func (r *Reader) Next() (Message, error) {
	next, err := r.nextRow()
	if err != nil {
		return Message{}, inFile(r.file.path, err)
	}
	return r.file.message(next)
}

func (r *Reader) nextRow() (row, error) {
	if r.table != nil {
		return r.file.layout.readRow(r.table)
	}
	if len(r.sorted) == 0 {
		return row{}, io.EOF
	}
	next := r.sorted[0]
	r.sorted = r.sorted[1:]
	return next, nil
}

func (f *File) message(r row) (Message, error) {
	topic, hasTopic := f.topics[r.topic]
	producer, hasProducer := f.producers[r.producer]
	if !hasTopic || !hasProducer || r.at < f.start {
		return Message{}, f.changed()
	}
	return Message{
		At:        (r.at - f.start).Round(time.Millisecond),
		SizeBytes: int(r.size),
		Topic:     topic,
		Queue:     int(r.queue),
		Producer:  producer,
	}, nil
}

func (f *File) changed() error {
	return fmt.Errorf("%s has changed while it was read: replay a copy that nothing writes to", f.path)
}
