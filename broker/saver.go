package broker

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"rmq/engine"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// saver writes the newest state of one table into the MetaLog. Changes that come together share a
// write: callers that wait for the one in progress are all covered by the next.
type saver struct {
	log    MetaLog
	name   string
	encode func() []byte // the whole table as it is now
	// delta returns the changes since the last call as a document, nil if the whole table must be saved. If the func is
	// nil, the changes are those that changedEntry has recorded.
	delta func() []byte
	// logged is encode without the changes since the last write. It is nil if the difference does not matter.
	logged func() []byte

	changes atomic.Int64 // so far

	mu     sync.Mutex // held over the I/O of a save
	saved  int64      // changes that the last good save covers
	others int64      // changes without a line, when the last save began

	lining sync.Mutex // guards lines and lined
	lines  []byte     // changes since the last save, in the form of appendChange
	lined  int64      // changes so far that have a line
}

// changed counts a change of the table, after it was made.
func (s *saver) changed() {
	s.changes.Add(1)
}

// changedEntry is changed for one entry of a large table, and saves writing the whole table. An empty text means that
// the entry was removed. Calls must come in the order of the changes.
func (s *saver) changedEntry(v protocol.DataVersion, table, name string, text []byte) {
	s.lining.Lock()
	defer s.lining.Unlock()
	s.lines = appendChange(s.lines, v, table, name, text)
	s.lined++
	s.changes.Add(1)
}

// take returns the changes since the last save, nil if the whole table must be saved. Called with mu held.
func (s *saver) take() (covers int64, change []byte) {
	s.lining.Lock()
	covers = s.changes.Load()
	others := covers - s.lined
	all := others == s.others // every change since the last save has a line
	change = s.lines
	s.lines = nil
	s.others = others
	s.lining.Unlock()

	switch {
	case s.delta != nil:
		return covers, s.delta()
	case !all:
		return covers, nil
	case change == nil:
		return covers, []byte{} // the last save took them, and has not succeeded
	}
	return covers, joinLines(change, func(err error) {
		panic("BUG: a change of " + s.name + " cannot be read: " + err.Error())
	})
}

// dirty reports whether anything is not saved.
func (s *saver) dirty() bool {
	want := s.changes.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.saved < want
}

// save returns nil when every change so far is saved. If the table is kept in the log, only the leader saves it. The
// changes of another node are written if that node comes to lead.
func (s *saver) save() error {
	want := s.changes.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.saved >= want { // an earlier save, perhaps the one that held mu, covers the changes
		return nil
	}

	// A table that is not kept in the log is always saved whole.
	tables, ok := s.log.(*tableLog)
	if !ok || tables.table(s.name) == nil {
		covers := s.changes.Load()
		err := s.log.Save(s.name, s.encode())
		if err == nil {
			s.saved = covers
		}
		return err
	}

	if !tables.writing.Load() {
		if tables.b.leads.Load() {
			return fmt.Errorf("%w: this node has just begun to lead, and still reads what its predecessor has written",
				engine.ErrBusy)
		}
		return nil
	}

	var covers int64
	take := func() (change []byte) {
		covers, change = s.take()
		return change
	}
	err := tables.write(tables.table(s.name), take, s.encode)
	if err == nil || stored(err) {
		s.saved = covers
	}
	return err
}

// adopt replaces the table, under its lock, with one that is saved elsewhere. Unsaved changes are lost. It takes the
// locks in the same order as a save, which encodes the table while it holds mu.
func (s *saver) adopt(table sync.Locker, replace func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	table.Lock()
	defer table.Unlock()
	replace()

	s.lining.Lock()
	defer s.lining.Unlock()
	s.saved = s.changes.Load()
	s.lines = nil
	s.others = s.saved - s.lined
}

// unlessElsewhere returns the error of a save, or nil if other nodes are the cause: they lack the change, or one of
// them leads. In those cases the save is tried again, or the next leader has its own table.
func unlessElsewhere(err error) error {
	if stored(err) ||
		errors.Is(err, replication.ErrNotLeader) ||
		errors.Is(err, replication.ErrNotEnoughReplicas) ||
		errors.Is(err, engine.ErrIndeterminate) {
		return nil
	}
	return err
}
