package storetool

import (
	"fmt"
	"strings"
)

// Severity grades a finding.
type Severity string

// The severities. A fault breaks a rule that holds for every store. A note describes something that is allowed but
// worth knowing, such as the work that a killed broker leaves for its next start.
const (
	Fault Severity = "fault"
	Note  Severity = "note"
)

// Kinds of findings.
const (
	kindFile    = "file"    // names, sizes and gaps of files, unexpected files
	kindRecord  = "record"  // a record of the log: length, magic, checksum, position
	kindOffset  = "offset"  // a queue offset in a record is not the next one
	kindTime    = "time"    // a store time goes backwards
	kindBlank   = "blank"   // the end of a segment
	kindTail    = "tail"    // bytes after the last record
	kindHole    = "hole"    // zeros between records
	KindEntry   = "entry"   // a queue entry disagrees with its record
	KindMissing = "missing" // a record has no queue entry, or no key in the index
	kindExtra   = "extra"   // a queue or index entry has no record
	kindFiller  = "filler"  // entries before the first of a queue
	KindIndex   = "index"   // header, slots and chains of an index file
	KindStamp   = "stamp"   // checkpoint, manifest, state
	kindForeign = "foreign" // parts that are not checked
	kindInUse   = "in-use"  // a process has the store open
	kindUnclean = "unclean" // the last owner did not close the store
	kindJournal = "journal" // our queue journal
	kindLost    = "lost"    // fillers in the log, and queue entries of the records that they replace
	kindDisk    = "disk"    // the disk cannot read a part of a file
	KindConfig  = "config"  // a file of metadata
)

// positionless is the Pos of a finding that concerns no position of the log.
const positionless = -1

// Finding is one result of verify.
type Finding struct {
	Severity Severity `json:"severity"`
	Kind     string   `json:"kind"`
	Path     string   `json:"path,omitempty"`
	Offset   int64    `json:"offset"` // in the file, -1 where it means nothing
	Pos      int64    `json:"pos"`    // in the log, -1 where it means nothing
	Topic    string   `json:"topic,omitempty"`
	Queue    int32    `json:"queue,omitempty"`
	Text     string   `json:"text"`
}

// aboutFile returns a finding about a file or directory as a whole. pos is a position in the log, or positionless.
func aboutFile(sev Severity, kind, name string, pos int64, text string, args ...any) Finding {
	return aboutByte(sev, kind, name, -1, pos, text, args...)
}

// aboutByte returns a finding about an offset in a file.
func aboutByte(sev Severity, kind, name string, offset, pos int64, text string, args ...any) Finding {
	return Finding{
		Severity: sev,
		Kind:     kind,
		Path:     name,
		Offset:   offset,
		Pos:      pos,
		Text:     fmt.Sprintf(text, args...),
	}
}

// String is the finding on one line.
func (f Finding) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-5s %-10s ", f.Severity, f.Kind)
	if f.Path != "" {
		b.WriteString(f.Path)
		if f.Offset >= 0 {
			fmt.Fprintf(&b, "+%d", f.Offset)
		}
		b.WriteString(": ")
	}
	if f.Topic != "" {
		fmt.Fprintf(&b, "%s/%d: ", f.Topic, f.Queue)
	}
	b.WriteString(f.Text)
	if f.Pos >= 0 {
		fmt.Fprintf(&b, " (log position %d)", f.Pos)
	}
	return b.String()
}

// Report is the result of [Store.Verify].
type Report struct {
	Findings []Finding `json:"findings"` // at most VerifyOptions.MaxFindings
	Faults   int       `json:"faults"`   // also counts those beyond that limit
	Notes    int       `json:"notes"`

	Min          int64 `json:"min"` // the log that can be read
	End          int64 `json:"end"`
	Records      int64 `json:"records"`
	Damaged      int64 `json:"damagedBytes"` // between good records
	Queues       int   `json:"queues"`
	QueueEntries int64 `json:"queueEntries"`
	IndexFiles   int   `json:"indexFiles"`
	IndexEntries int64 `json:"indexEntries"`
	// InnerBatches counts the records with several messages. Records counts each of those messages.
	InnerBatches int64 `json:"innerBatches,omitempty"`
}

// OK reports whether there was no fault.
func (r *Report) OK() bool {
	return r.Faults == 0
}

// add adds a finding to the report. Beyond the limit it only counts it.
func (v *verifier) add(x Finding) {
	if x.Severity == Fault {
		v.r.Faults++
	} else {
		v.r.Notes++
	}
	if len(v.r.Findings) < v.o.MaxFindings || v.o.MaxFindings < 0 {
		v.r.Findings = append(v.r.Findings, x)
		if v.o.Each != nil {
			v.o.Each(x)
		}
	}
}
