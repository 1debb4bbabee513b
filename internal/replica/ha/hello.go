package ha

import (
	"encoding/json"
	"fmt"
	"slices"

	"rmq/internal/base/config"
	"rmq/internal/replica/ha/internal/failover"
)

// Hello is the first message of a node that dials another.
type Hello struct {
	ID           string `json:"id"`
	Incarnation  string `json:"incarnation"` // of the process, drawn at its start
	Cluster      string `json:"cluster"`
	SegmentBytes int64  `json:"segmentBytes"`
	Epochs       Epochs `json:"epochs"`
	Min          int64  `json:"min"` // begin of its log
	End          int64  `json:"end"`
	// Two nodes compare the CRC-32C of the CheckLen bytes before End to see whether their logs are the same.
	CheckLen int    `json:"checkLen"`
	CheckCRC uint32 `json:"checkCrc"`
	Client   string `json:"client,omitempty"` // where clients reach it
	Listen   string `json:"listen,omitempty"` // its replication port
	// The leader of its newest epoch, for a master that has been replaced.
	Leader       string `json:"leader,omitempty"`
	LeaderClient string `json:"leaderClient,omitempty"`
	// Former masters that a leader has not reached since they were replaced. The next node to be promoted calls them.
	Formers []string `json:"formers,omitempty"`
	// Tables is always set: a node of 1.0 would take its absence for an older release, and send metadata as documents.
	Tables bool `json:"tables,omitempty"`
	// Batches is set by a node that reads inner batches, as all do from 1.1 on.
	Batches bool `json:"batches,omitempty"`
	// Users is the result of Options.Users at the side that has dialled, unless that requires keys.
	Users string `json:"users,omitempty"`
	// Pair is set by a node that dials, and by a master with automatic failover.
	Pair *failover.Hello `json:"pair,omitempty"`
	// Successor is the id of the slave for which this node has stepped down.
	Successor string `json:"successor,omitempty"`
	// In the response to a greeting: its disk hangs or has failed; the node that greets may not replace it.
	Stalled bool `json:"stalled,omitempty"`
	Stays   bool `json:"stays,omitempty"`
}

// Welcome is the answer.
type Welcome struct {
	Hello
	Do        Step   `json:"do"`
	Pos       int64  `json:"pos"` // the position that Do refers to
	Mode      string `json:"mode"`
	Durable   bool   `json:"durable"` // acks count once they are on the slave's disk
	Heartbeat int64  `json:"heartbeatMillis"`
}

// Step is the action of the side that has dialled.
type Step string

// The steps. After each but the first the slave dials again.
const (
	StepStream   Step = "stream"   // take what follows from Pos on
	StepPull     Step = "pull"     // send what you have from Pos on: the master has lost it
	StepTruncate Step = "truncate" // cut the log at Pos
	StepRestart  Step = "restart"  // begin an empty log at Pos
	StepRedirect Step = "redirect" // another node leads: Leader
	StepNone     Step = "none"     // the answer to an announcement
)

func parseHello(b []byte) (h Hello, err error) {
	if err := json.Unmarshal(b, &h); err != nil {
		return h, fmt.Errorf("hello: %w", err)
	}
	return h, h.validate()
}

func parseWelcome(b []byte) (w Welcome, err error) {
	if err := json.Unmarshal(b, &w); err != nil {
		return w, fmt.Errorf("welcome: %w", err)
	}
	if w.Pos < 0 || w.Heartbeat < 0 {
		return w, fmt.Errorf("welcome to position %d", w.Pos)
	}
	return w, w.validate()
}

func (h *Hello) validate() error {
	badRange := h.Min < 0 || h.End < h.Min
	badCheck := h.CheckLen < 0 || h.CheckLen > checkBytes || int64(h.CheckLen) > h.End-h.Min
	if badRange || badCheck {
		return fmt.Errorf("hello of a log from %d to %d with %d bytes checked", h.Min, h.End, h.CheckLen)
	}
	if h.ID == "" {
		return fmt.Errorf("hello without an id")
	}
	return h.Epochs.validate()
}

// checkBytes is the length of the log's tail that two nodes compare before they go on.
const checkBytes = 4096

// side is one of two nodes that meet.
type side struct {
	Hello
	Group uint64
}

func (s *side) empty() bool {
	return s.Min == s.End
}

// outcome is the result of a handshake.
type outcome struct {
	Do     Step
	Pos    int64
	Demote bool   // the master has to step down: the peer has a newer epoch
	Refuse string // why they do not belong together
	Fix    string // and what to do
	Ahead  bool   // the slave has more than the master in the master's own epoch
	Own    int64  // for a restart: the slave's messages from here on may exist nowhere else, so they are copied first
}

// refuse returns an outcome that rejects the peer, with the formatted reason and the advice in fix.
func refuse(fix, format string, args ...any) outcome {
	return outcome{
		Refuse: fmt.Sprintf(format, args...),
		Fix:    fix,
	}
}

// refusal returns the error for the other side.
func (o *outcome) refusal() string {
	if o.Refuse == "" {
		return ""
	}
	return o.Refuse + ": " + o.Fix
}

// whoseCopy returns the advice for two logs that differ. The operator has to choose one.
func whoseCopy(m, s side) string {
	return fmt.Sprintf("if %s has the messages, move the directory of %s away and start it empty: it is filled; "+
		"if %s came back with an empty or older directory, end it, promote %s (mqadmin promote -b %s), "+
		"and start %s empty as its slave",
		m.ID, s.ID, m.ID, s.ID, s.Client, m.ID)
}

// forgot reports whether master m has forgotten one of its own epochs. Slave s has bytes of that epoch after pos, where
// the logs part, and no other node has led since.
func forgot(m, s side, pos int64) bool {
	last := s.Epochs.newest()
	if pos >= s.End || last.Start >= s.End {
		return false
	}
	if last.By != m.ID || slices.ContainsFunc(m.Epochs, last.is) {
		return false
	}

	otherLed := slices.ContainsFunc(m.Epochs, func(e Epoch) bool {
		return e.Start >= pos && e.By != m.ID
	})
	return !otherLed
}

// lost reports whether m has lost the end, or all, of the newest epoch of s.
func lost(m, s side) bool {
	last := s.Epochs.newest()
	left := m.Epochs.upTo(m.End)
	beyond := m.Epochs[len(left):] // these begin after the end of m's log
	return last.is(left.newest()) || slices.ContainsFunc(beyond, last.is)
}

// expired reports whether retention has removed from m everything that the two logs share. m has then forgotten the
// epochs of that time, and s has none of the later ones.
func expired(m, s side) bool {
	if m.Min <= 0 || len(m.Epochs) == 0 {
		return false
	}
	oldest := m.Epochs[0]
	return oldest.Start <= m.Min && s.Epochs.newest().Epoch < oldest.Epoch
}

// ownBytes bounds the tail of its log that a slave keeps in quarantine if it is unknown whether another node had
// those bytes.
const ownBytes = 1 << 30

// ledFrom returns where the messages begin that perhaps only s has. It is the end of the log if another node led last.
func (s *side) ledFrom() int64 {
	last := s.Epochs.newest()
	if last.By != s.ID {
		return s.End
	}

	from := max(last.Start, s.Min)
	if late := s.End - ownBytes; late > from {
		from = max(from, late-late%s.SegmentBytes) // where a record begins
	}
	return from
}

// aheadFix returns the advice for a master m that has lost messages which its slave s holds.
func aheadFix(m, s side) string {
	return fmt.Sprintf("end %s, promote %s (mqadmin promote -b %s), and start %s again: "+
		"it follows, and takes what it lacks; "+
		"or, to give up what only the slave has, move the directory of %s away and start it empty",
		m.ID, s.ID, s.Client, m.ID, s.ID)
}

func otherGroups(m, s side) bool {
	return m.Group != s.Group && m.Group != 0 && s.Group != 0
}

// mismatch rejects two nodes that cannot share a log. An empty log of another group is given up: a node may have led before
// its first contact with its group.
func mismatch(m, s side) outcome {
	switch {
	case !config.SameName(m.Cluster, s.Cluster):
		return refuse("check brokerClusterName, brokerName and haMasterAddress",
			"%s is of cluster %q, %s of %q", s.ID, s.Cluster, m.ID, m.Cluster)
	case m.SegmentBytes != s.SegmentBytes:
		return refuse("give both the same mappedFileSizeCommitLog; a directory keeps the one it was made with",
			"%s has segments of %d bytes, %s of %d",
			s.ID, s.SegmentBytes, m.ID, m.SegmentBytes)
	case m.ID == s.ID:
		return refuse("give each broker of a name a brokerId or address of its own", "both sides are %s", m.ID)
	case otherGroups(m, s) && !s.empty():
		return refuse(whoseCopy(m, s), "%s holds the log of group %016x, %s that of %016x, which is another one",
			s.ID, s.Group, m.ID, m.Group)
	}
	return outcome{}
}

// decide returns what slave s must do to follow master m. It compares epochs and positions only. For a [StepStream]
// the caller also compares checksums of the logs before that position.
func decide(m, s side) outcome {
	if o := mismatch(m, s); o.Refuse != "" {
		return o
	}
	switch {
	// Another master has led since this one did. But the newer epoch of a slave with an empty log of another group
	// does not depose a master that has messages.
	case s.Epochs.Last() > m.Epochs.Last() && (!otherGroups(m, s) || m.empty()):
		return outcome{Demote: true}
		// An empty log may begin anywhere. It stays where it is if the master has that position, and otherwise moves to
		// the master's oldest.
	case s.empty() && m.Min <= s.End && s.End <= m.End:
		return outcome{Do: StepStream, Pos: s.End}
	case s.empty():
		return outcome{
			Do:  StepRestart,
			Pos: m.Min,
			Own: s.End,
		}
	}

	// Up to pos both logs were written by the same masters.
	pos := forkPoint(m.Epochs, m.End, s.Epochs, s.End)
	related := m.Group == s.Group && m.Group != 0
	switch {
	// The slave was away for so long that the master has deleted everything that both have had.
	case related && expired(m, s):
		return outcome{
			Do:  StepRestart,
			Pos: m.Min,
			Own: s.ledFrom(),
		}
	case m.empty() && m.Group == s.Group && m.Min == s.Min && lost(m, s):
		return outcome{Ahead: true, Pos: m.Min} // the master has lost all of it
	case pos <= s.Min && !related:
		return refuse(whoseCopy(m, s),
			"the log of %s (%d to %d, newest epoch %d) has nothing in common with that of %s (%d to %d, epoch %d)",
			s.ID, s.Min, s.End, s.Epochs.Last(),
			m.ID, m.Min, m.End, m.Epochs.Last())
		// The slave has the next bytes of the master's own epoch. The master lost them, in a power cut for instance, and
		// gets them back.
	case pos < s.End && pos == m.End && lost(m, s):
		return outcome{Ahead: true, Pos: max(pos, s.Min)} // the bytes between have expired on the slave
	case forgot(m, s, pos):
		return refuse(aheadFix(m, s),
			"%s holds the log up to %d, in epoch %d in which %s led and of which it knows nothing: "+
				"an older copy of the directory of %s was put back, and the slave's log is not truncated at %d",
			s.ID, s.End, s.Epochs.Last(), m.ID, m.ID, pos)
	// The logs part before the oldest message of one of them: there is no place at which to cut the slave's.
	case pos < m.Min, pos < s.Min:
		return outcome{
			Do:  StepRestart,
			Pos: m.Min,
			Own: max(pos, s.Min),
		}
	// The slave has messages that this master never had.
	case pos < s.End:
		return outcome{Do: StepTruncate, Pos: pos}
	}
	return outcome{Do: StepStream, Pos: pos}
}
