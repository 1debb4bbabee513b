package tables

import (
	"cmp"
	"encoding/json"

	"rmq/internal/broker/core/tablelog"
)

// The node secret changes with a restart, so a node seals a secret table again when it begins to lead. A node that
// cannot unseal the newest record neither writes the table nor exports it.

// noteRead records the outcome of applying a text.
func (t *keptTable) noteRead(err error) {
	if err == nil || !t.spec.Secret {
		t.unread.Store(nil)
		return
	}
	t.unread.Store(&err)
}

// Unusable returns why this node cannot unseal or parse the newest record of a secret table, or nil.
func (l *Log) Unusable(name string) error {
	return errorAt(l.Table(name).unread.Load())
}

// Unread is [Log.Unusable], and also reports a record that the store cannot deliver yet.
func (l *Log) Unread(name string) error {
	return cmp.Or(l.Unusable(name), errorAt(l.Table(name).failing.Load()))
}

func errorAt(p *error) error {
	if p == nil {
		return nil
	}
	return *p
}

// Offsets returns the queue offset up to which this node has followed a table, and that at which its records end.
func (l *Log) Offsets(name string) (applied, end int64) {
	t := l.Table(name)
	_, end, _ = l.store.QueueRange(tablelog.Topic, t.Queue())
	return t.applied.Load(), end
}

// NeedsFormerSecret reports whether this leader has still to seal a table with its own secret.
func (l *Log) NeedsFormerSecret(name string) bool {
	return l.lead.Writes() && l.Table(name).reseal.Load()
}

// AES-GCM adds tagBytes to a text.
const tagBytes = 16

// filedIsNewest reports whether the file at the start had the content of the record that was read last. The mark is not
// enough: release 889325c2 gave it to an older table if it could not unseal the record.
func (t *keptTable) filedIsNewest(record []byte) bool {
	var s sealedText
	mark, _ := t.Mark()
	return t.filed != nil && mark == t.filedMark && json.Unmarshal(record, &s) == nil && len(s.Sealed) == len(t.filed)+tagBytes
}

// checkSeal has a secret table written again unless the log has it sealed with the secret of this node.
func (l *Log) checkSeal(t *keptTable) {
	t.reseal.Store(false)
	c := l.env.Conf()
	keys, _ := c.Keys() // the review of the configuration has reported any error
	// While nodes without a secret are admitted, they must be able to read the table.
	if !t.spec.Secret || c.NodeCredentials == "" || keys.Open || t.unread.Load() != nil || t.Elsewhere.Load() {
		return
	}

	_, end := l.Offsets(t.name)
	if texts, err := t.Before(end); err == nil {
		if len(texts) == 0 {
			return
		}
		var s sealedText
		_ = json.Unmarshal(texts[0], &s) // then it does not open
		if _, opens := s.open(keys.Keys[0].Secret); opens && s.AccessKey == keys.Keys[0].Name {
			return
		}
	}
	l.env.Log.Info("sealing a metadata table with the present node secret", "table", t.name)
	t.reseal.Store(true)
	t.saver.Changed()
}

// filedMatches reports false if the file has the mark of a sealed record, and is proven not to have its content.
func (t *keptTable) filedMatches() bool {
	texts, err := t.Before(t.filedMark.Next)
	return err != nil || len(texts) == 0 || !isSealed(texts[0]) || t.filedIsNewest(texts[0])
}

// sealAgain returns texts of the log with the present secret. Those that it cannot unseal stay as they are.
func (l *Log) sealAgain(t *keptTable, texts [][]byte) (sealed [][]byte, err error) {
	for _, text := range texts {
		if plain, bad := t.spec.unseal(l.env.Conf(), text); bad == nil {
			if text, err = t.spec.Seal(l.env.Conf(), plain); err != nil {
				return nil, err
			}
		}
		sealed = append(sealed, text)
	}
	return sealed, nil
}
