package tables

import (
	"runtime"
	"sync"
	"sync/atomic"

	"rmq/internal/broker/core/reject"
	"rmq/remoting/protocol"
)

// Saver writes the newest state of one table into the MetaLog. Changes that come together share a
// write: callers that wait for the one in progress are all covered by the next.
type Saver struct {
	Log    MetaLog
	Name   string
	Encode func() []byte // the whole table as it is now
	// Delta returns the changes since the last call as a document, nil if the whole table must be saved. If the func is
	// nil, the changes are those that ChangedEntry has recorded.
	Delta func() []byte
	// Logged is encode without the changes since the last write. It is nil if the difference does not matter.
	Logged func() []byte

	Changes atomic.Int64 // so far

	round atomic.Pointer[saveRound] // nil unless a save is under way

	Mu     sync.Mutex   // held over the I/O of a save
	saved  atomic.Int64 // changes that the last good save covers; set under Mu
	others int64        // changes without a line, when the last save began

	lining sync.Mutex // guards lines and lined
	lines  []byte     // changes since the last save, in the form of appendChange
	lined  int64      // changes so far that have a line
}

// saveRound is one save. Others wait for its end, not for Mu: the next save would take that before all of them have seen the
// outcome, and they would wait for another sync.
type saveRound struct {
	ended sync.WaitGroup
	err   error
}

// Changed counts a change of the table, after it was made.
func (s *Saver) Changed() {
	s.Changes.Add(1)
}

// ChangedEntry is changed for one entry of a large table, and saves writing the whole table. An empty text means that
// the entry was removed. Calls must come in the order of the changes.
func (s *Saver) ChangedEntry(v protocol.DataVersion, table, name string, text []byte) {
	s.lining.Lock()
	defer s.lining.Unlock()
	s.lines = appendChange(s.lines, v, table, name, text)
	s.lined++
	s.Changes.Add(1)
}

// take returns the changes since the last save, nil if the whole table must be saved. Called with mu held.
func (s *Saver) take() (covers int64, change []byte) {
	s.lining.Lock()
	covers = s.Changes.Load()
	others := covers - s.lined
	all := others == s.others // every change since the last save has a line
	change = s.lines
	s.lines = nil
	s.others = others
	s.lining.Unlock()

	switch {
	case s.Delta != nil:
		return covers, s.Delta()
	case !all:
		return covers, nil
	case change == nil:
		return covers, []byte{} // the last save took them, and has not succeeded
	}
	return covers, joinLines(change, func(err error) {
		panic("BUG: a change of " + s.Name + " cannot be read: " + err.Error())
	})
}

// Dirty reports whether anything is not saved.
func (s *Saver) Dirty() bool {
	want := s.Changes.Load()
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.saved.Load() < want
}

// Save returns nil when every change so far is saved. If the table is kept in the log, only the leader saves it. The
// changes of another node are written if that node comes to lead.
func (s *Saver) Save() error {
	want := s.Changes.Load()
	earlier := s.round.Load()
	for s.saved.Load() < want {
		r := s.round.Load()
		if r == nil {
			r = &saveRound{}
			r.ended.Add(1)
			if s.round.CompareAndSwap(nil, r) {
				return s.lead(r, want)
			}
			continue
		}
		// Callers share a failure too. Each attempt of their own could take a whole timeout, one after the other.
		if r.ended.Wait(); r != earlier && r.err != nil && s.saved.Load() < want {
			return r.err
		}
	}
	return nil
}

// lead carries out a round.
func (s *Saver) lead(r *saveRound, want int64) error {
	defer r.ended.Done()
	defer s.round.Store(nil)
	runtime.Gosched() // requests that are runnable can still join, and share the record
	r.err = s.write(want)
	return r.err
}

// write saves all changes, unless the first want of them are saved.
func (s *Saver) write(want int64) error {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if s.saved.Load() >= want {
		return nil
	}

	// A table that is not kept in the log is always saved whole.
	tables, ok := s.Log.(*Log)
	if !ok || tables.Table(s.Name) == nil {
		covers := s.Changes.Load()
		err := s.Log.Save(s.Name, s.Encode())
		if err == nil {
			s.saved.Store(covers)
		}
		return err
	}

	if !tables.lead.Writes() {
		if tables.lead.Leads() {
			return reject.ErrTakingOver
		}
		return nil
	}

	var covers int64
	take := func() (change []byte) {
		covers, change = s.take()
		return change
	}
	err := tables.write(tables.Table(s.Name), take, s.Encode)
	if err == nil || reject.Stored(err) {
		s.saved.Store(covers)
	}
	return err
}

// Adopt replaces the table, under its lock, with one that is saved elsewhere. Unsaved changes are lost. It takes the
// locks in the same order as a save, which encodes the table while it holds mu.
func (s *Saver) Adopt(table sync.Locker, replace func()) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	table.Lock()
	defer table.Unlock()
	replace()

	s.lining.Lock()
	defer s.lining.Unlock()
	s.saved.Store(s.Changes.Load())
	s.lines = nil
	s.others = s.saved.Load() - s.lined
}
