package pop

import "slices"

// SetClockOffset says by how much the wall clock is ahead of the clock that times invisibility, which must not step.
// Texts have due times by the wall clock, so all invisible messages are noted again. wall is the present time; both are in ms.
func (t *Table) SetClockOffset(offset, wall int64) {
	if t.offset.Load() == offset {
		return
	}
	t.stepped.Store(wall)
	t.offset.Store(offset)
	for _, q := range t.All() {
		q.mu.Lock()
		var dated []*message
		for i := range q.open {
			if m := &q.open[i]; !m.done && m.loggedDue() != 0 {
				dated = append(dated, m)
			}
		}
		if len(dated) > 0 {
			q.line(q.appendOpen(nil, slices.Values(dated)))
		}
		q.mu.Unlock()
	}
}

// wallDue returns the due time of m in a text.
func (t *Table) wallDue(m *message) int64 {
	if due := m.loggedDue(); due != 0 {
		return due + t.offset.Load()
	}
	return 0
}

// heldFor returns how long ago m was delivered, at least. Its receipt is by the wall clock of that moment.
func (t *Table) heldFor(m *message, now int64) int64 {
	return now + t.offset.Load() - max(m.taken, t.stepped.Load())
}
