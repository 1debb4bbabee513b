package pop

// DoubtNewest calls [Queue.Doubt] for the deliveries that are at most window ms older than the newest one.
//
// Deprecated: the newest delivery may be old. Use [Table.DoubtSince].
func (t *Table) DoubtNewest(window, due int64) {
	newest := int64(0)
	for _, q := range t.All() {
		q.mu.Lock()
		for i := range q.open {
			newest = max(newest, q.open[i].taken)
		}
		q.mu.Unlock()
	}
	t.DoubtSince(newest-window, due)
}
