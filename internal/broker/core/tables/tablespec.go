package tables

import (
	"cmp"
	"fmt"
	"slices"
)

// Spec describes a table of metadata. Its feature registers it, see [Log.Register]. Name, Queue and Apply are
// required.
type Spec struct {
	Name string // of its file below config, without .json
	// Queue is its queue in the log. That is part of the stored format: a new table takes the next free number.
	Queue int32
	// Apply takes a text that another node has written: the whole table, or changes to it.
	Apply func(text []byte, whole bool) error
	// Saver returns the saver of the table once that is loaded. nil: each change is written whole, with Save.
	Saver func() *Saver

	// Confirmed is set if an answer promises an administrator that a change is safe. Such a change must survive a power
	// cut in every mode. ConfirmedWhole limits that to saves without a list of changes.
	Confirmed      bool
	ConfirmedWhole bool
	// LogOnly is set if the table has no file, because no other broker would read it.
	LogOnly bool
	// Backed reports whether a LogOnly table needs a file all the same, for a downgrade that lets its records expire.
	Backed func() bool
	// OwnFile is set if the feature writes the file itself, because that has more than the log.
	OwnFile bool
	// Secret is set if the table is encrypted in the log.
	Secret bool
	// Joined is set if a whole table and the changes after it are applied in one step, because clients would miss
	// entries that only a change has. The texts are JSON objects of tables.
	Joined bool
	// Busy is set if the table changes all the time. As a document it then shares the syncs of messages.
	Busy bool
	// Progress is set if the table counts messages as delivered. A file that is ahead of the log is then dropped.
	Progress bool
	// Eager is set if a table from another broker goes into the log at once, not with its next change.
	Eager bool

	// Fit lowers a text that is ahead of the log to what the log has. A table with it keeps such a file.
	Fit func(text []byte) ([]byte, error)
	// Inherit is called when this node begins to lead with a table that is not in the log.
	Inherit func()
	// Reset is called when all records of the table were in a part of the log that was truncated.
	Reset func()
	// Gap is called before the changes that follow a lost record. LossEffect tells the operator what that loss means.
	Gap        func()
	LossEffect string
	// FromDocument converts the document that an Apache master sends.
	FromDocument func(doc []byte) []byte
	// Export writes further files with that of the table. changed is false if that one was up to date.
	Export func(changed bool) error
}

// Register adds a table. It is called before open.
func (l *Log) Register(spec Spec) {
	for _, t := range l.all {
		if t.spec.Name == spec.Name || t.spec.Queue == spec.Queue {
			panic(fmt.Sprintf("BUG: the tables %s and %s have one name or queue", t.spec.Name, spec.Name))
		}
	}
	l.all = append(l.all, &keptTable{name: spec.Name, spec: spec})
	slices.SortFunc(l.all, func(a, b *keptTable) int {
		return cmp.Compare(a.spec.Queue, b.spec.Queue)
	})
}

// Specs returns the registered tables, by queue.
func (l *Log) Specs() (all []Spec) {
	for _, t := range l.all {
		all = append(all, t.spec)
	}
	return all
}

// Effects of lost records that several tables share, see [Spec.LossEffect].
const (
	LossRepeats  = "the progress in them is lost: messages come again"
	LossIsResent = "clients send their state again within a minute"
)
