package storage

import (
	"errors"
	"sort"

	"rmq/replication"
)

// Reigns returns the position at which each term of the log begins.
func (s *LogStore) Reigns() ([]replication.Reign, error) {
	next, err := s.FirstIndex()
	if err != nil || next == 0 {
		return nil, err
	}

	last, err := s.LastIndex()
	var rs []replication.Reign
	for err == nil && next <= last {
		var e Entry
		if e, err = s.Entry(next); err != nil {
			break
		}
		rs = append(rs, replication.Reign{Epoch: int64(e.Term), Start: e.Pos})

		inTerm := sort.Search(int(last+1-next), func(i int) bool {
			other, failed := s.Entry(next + uint64(i))
			err = errors.Join(err, failed)
			return failed != nil || other.Term > e.Term
		})
		next += uint64(inTerm)
	}
	return rs, err
}
