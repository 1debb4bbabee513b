package storage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/raftlog/internal/serverid"
)

// Memberships has the memberships with their first index, even after retention has removed their entries from the
// log. A snapshot at the start of the log needs the membership at that place. The file is
// rmq/raft/members, written before retention may go on.
type Memberships struct {
	file   *DocFile
	newest atomic.Pointer[membership] // the last of list; nil: none

	mu    sync.Mutex
	list  []membership // by index
	saved int          // how many of them the file has; -1: it has others
	from  uint64       // the file covers the entries before this index; later ones are read from the log
	looks []uint64     // membership entries among them that were not read yet
}

// membership is one configuration, as the library encodes it, and its index.
type membership struct {
	Index uint64 `json:"index"`
	Data  []byte `json:"data"`
}

const membersName = "members"

// found notes an entry of the log that has not been read yet, if it is a membership.
func (m *Memberships) found(kind FrameType, index uint64) {
	if kind == FrameConfig {
		m.looks = append(m.looks, index)
	}
}

// loadFile reads the file, and reports whether it has the memberships that the start file relies on. If not, they have
// to be found in the log.
func (m *Memberships) loadFile(s *LogStore) (complete bool, err error) {
	m.file = NewDocFile(s.engine.Options().FS, s.dir, membersName)
	_, err = m.file.Load(&m.list)
	if engine.IsDamage(err) {
		m.list = nil
	} else if err != nil {
		return false, err
	}

	x := s.saved
	stale := len(m.list) == 0 && x.Indexed.Index > 0 || x.Members > 0 && m.at(x.Members) == nil
	if err == nil && !stale {
		return true, nil
	}
	s.o.Logger.Warn("the file of memberships is corrupt, missing or out of date: it is rebuilt from log and snapshots",
		"path", m.file.Name, "error", err)
	return false, nil
}

// load replaces the memberships that the file does not cover by the entries found in the log. No other goroutine has m
// yet.
func (m *Memberships) load(s *LogStore) error {
	m.saved = len(m.list)
	// An entry that no member could supply is known from the file only, so the file's version stays.
	var unread error
	m.list = slices.DeleteFunc(m.list, func(c membership) bool {
		if c.Index < m.from {
			return false
		}
		filled, err := s.isFilled(c.Index)
		unread = errors.Join(unread, err)
		return !filled
	})
	if unread != nil {
		return unread
	}
	if len(m.list) < m.saved {
		m.saved = -1
	}

	for _, index := range m.looks {
		var l raft.Log
		err := s.GetLog(index, &l)
		if errors.Is(err, raft.ErrLogNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		if l.Type == raft.LogConfiguration {
			m.learn(membership{index, l.Data})
		}
	}
	m.looks = nil
	m.publish()
	return nil
}

// learn puts c in its place, unless its index is known.
func (m *Memberships) learn(c membership) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i, known := m.search(c.Index); !known {
		m.list = slices.Insert(m.list, i, c)
		m.publish()
	}
}

// search returns the place of index in the list, and whether it is there. Called with mu held.
func (m *Memberships) search(index uint64) (int, bool) {
	return slices.BinarySearchFunc(m.list, index, func(c membership, index uint64) int {
		return cmp.Compare(c.Index, index)
	})
}

// at returns the membership of the entry index, nil if it has none.
func (m *Memberships) at(index uint64) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i, known := m.search(index); known {
		return m.list[i].Data
	}
	return nil
}

// atStart returns the membership for a snapshot of the start of the log, and its index. If that one was lost, the
// oldest that is known stands in for it. The log that follows the snapshot corrects it.
func (m *Memberships) atStart(start uint64) (c raft.Configuration, at uint64) {
	c, at, err := m.AsOf(start)
	if err == nil {
		return c, at
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.list) > 0 {
		c = raft.DecodeConfiguration(m.list[0].Data)
	}
	return c, start
}

// note records an entry that has just been stored, if it is a membership.
func (m *Memberships) note(kind FrameType, index uint64, data []byte) {
	if kind == FrameConfig {
		m.learn(membership{index, slices.Clone(data)})
	}
}

// cut forgets the memberships from index on.
func (m *Memberships) cut(index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	kept, _ := m.search(index)
	m.list = m.list[:kept]
	m.publish()
	if len(m.list) < m.saved {
		m.saved = -1
	}
}

// publish follows each change of the end of the list.
func (m *Memberships) publish() {
	var last *membership
	if len(m.list) > 0 {
		last = new(m.list[len(m.list)-1])
	}
	m.newest.Store(last)
}

// Newest returns the last membership and its index, or zeros. It does not wait for a save, because greetings and the
// leadership loop must work while the disk hangs.
func (m *Memberships) Newest() ([]raft.Server, uint64) {
	if c := m.newest.Load(); c != nil {
		return raft.DecodeConfiguration(c.Data).Servers, c.Index
	}
	return nil, 0
}

// AsOf returns the membership in force at index, and the index of its entry.
func (m *Memberships) AsOf(index uint64) (c raft.Configuration, at uint64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range slices.Backward(m.list) {
		if x.Index <= index {
			return raft.DecodeConfiguration(x.Data), x.Index, nil
		}
	}
	return c, 0, fmt.Errorf("membership as of entry %d is not known: take a snapshot of a newer state", index)
}

// named returns the member with this name.
func (c membership) named(name string) (s raft.Server, ok bool) {
	return serverid.Find(raft.DecodeConfiguration(c.Data).Servers, name)
}

// Voted reports whether a member that has no vote lost it in order to be let in again. It is false for a member that
// an operator has added, or removed and added, without a vote. It is true if the log does not go back that far.
func (m *Memberships) Voted(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	var next raft.Server // the member in the membership after this one
	for i, c := range slices.Backward(m.list) {
		s, ok := c.named(name)
		switch {
		case !ok:
		case s.Suffrage == raft.Voter:
			return s.ID == next.ID
		case i > 0 && serverid.Incarnation(string(s.ID)) == 1: // operators add the first incarnation
			before, ok := m.list[i-1].named(name)
			if !ok || before.ID != s.ID {
				return false
			}
		}
		next = s
	}
	return true
}

// Returns reports whether a name was removed to be let in again, and its next incarnation was not added: the leader
// died in between.
func (m *Memberships) Returns(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.returning(name)
}

// returning is returns with mu held. A member that was let in again had lost its vote before it was removed; one that
// an operator removed had not, or never had one.
func (m *Memberships) returning(name string) bool {
	var last raft.Server // the member in the newest membership that has it
	for i, c := range slices.Backward(m.list) {
		s, ok := c.named(name)
		switch {
		case last.ID == "" && ok && (i == len(m.list)-1 || s.Suffrage == raft.Voter):
			return false
		case last.ID == "" && ok:
			last = s
		case last.ID == "":
		case !ok || s.ID != last.ID:
			return false
		case s.Suffrage == raft.Voter:
			return true
		}
	}
	return false
}

// anyReturning is returning for all names that the log has. Called with mu held.
func (m *Memberships) anyReturning() bool {
	for _, c := range m.list {
		for _, s := range raft.DecodeConfiguration(c.Data).Servers {
			name := serverid.Name(string(s.ID))
			if m.returning(name) {
				return true
			}
		}
	}
	return false
}

// save writes the memberships that the file lacks, and drops those that no start of the log can need any more. It
// keeps all while a member is on its way back in.
func (m *Memberships) save(s *LogStore) error {
	start := s.Start()
	m.mu.Lock()
	defer m.mu.Unlock()

	inLog, _ := m.search(start.Index + 1)
	old := max(inLog-1, 0) // the last one before the log is in force at its start
	if old > 0 && m.anyReturning() {
		old = 0
	}
	if old == 0 && m.saved == len(m.list) {
		return nil
	}

	list := m.list[old:]
	if err := m.file.Save(list); err != nil {
		return err
	}
	m.list = slices.Clone(list)
	m.saved = len(list)
	return nil
}

// SavedMembers returns the newest membership in the members file, nil if that cannot be read.
func SavedMembers(fsys vfs.FS, dir string) []raft.Server {
	var list []membership
	found, _ := NewDocFile(fsys, dir, membersName).Load(&list) // the log store reports corruption
	if !found || len(list) == 0 {
		return nil
	}
	return raft.DecodeConfiguration(list[len(list)-1].Data).Servers
}

// Members returns the memberships of the log.
func Members(s *LogStore) *Memberships { return &s.members }

// LearnMembers saves c as the membership at the start of a log that has lost its own.
func LearnMembers(s *LogStore, c raft.Configuration) error {
	s.members.learn(membership{max(s.Start().Index, 1), raft.EncodeConfiguration(c)})
	return s.members.save(s)
}
