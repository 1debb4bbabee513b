package tables

import "fmt"

// Before returns each table that has a text, by its queue, as it was when the queues of the tables ended at ends: a whole
// text and the changes since, in the form that the log has. Secret ones have the present node secret.
func (l *Log) Before(ends map[int32]int64) (map[int32][][]byte, error) {
	all := map[int32][][]byte{}
	for _, t := range l.all {
		texts, err := l.before(t, ends[t.Queue()])
		if err != nil {
			return nil, fmt.Errorf("metadata table %s: %w", t.name, err)
		}
		if len(texts) > 0 {
			all[t.Queue()] = texts
		}
	}
	return all, nil
}

// before is Before for one table. If the log lacks the table, it returns the present one.
func (l *Log) before(t *keptTable, end int64) ([][]byte, error) {
	if !t.Elsewhere.Load() {
		texts, err := t.Before(end)
		if err != nil || !t.spec.Secret {
			return texts, err
		}
		return l.sealAgain(t, texts)
	}
	text := t.Kept()
	if t.saver != nil {
		text = t.saver.Encode()
	}
	if text == nil {
		return nil, nil
	}
	sealed, err := t.spec.Seal(l.env.Conf(), text)
	return [][]byte{sealed}, err
}
