package pop

// Gap notes that changes are lost. They may have opened messages, so a later line that moves a queue past those would
// skip them. Until the next [Table.Adopt] or [Table.FallBack], [Table.Merge] takes only what cannot skip a message:
// resets, removals, and the existence of a queue, which then begins at offset 0.
func (t *Table) Gap() {
	t.gapped.Store(true)
}

// FallBack ends a gap on the node that begins to lead. Each queue goes back to the offset that committed returns, or
// without one to its first message that was open before the gap. It does nothing if there is no gap.
func (t *Table) FallBack(committed func(k Key) (offset int64, ok bool)) {
	if !t.gapped.Swap(false) {
		return
	}
	for _, q := range t.All() {
		offset, ok := committed(q.Key)
		if !ok || q.IsLite() {
			offset = q.Low()
		}
		q.Reset(offset)
	}
}
