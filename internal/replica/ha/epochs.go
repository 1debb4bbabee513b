package ha

import (
	"fmt"
	"hash/crc32"
	"slices"
)

// Epoch is the stored record of one epoch: its number, and the master that led from Start on. Numbers only grow.
// Bytes before the first record, in a log that was kept without replication or by Apache, have epoch 0.
//
// A restart of a master adds one, a promotion goes beyond the next multiple of [PromotionStep]: so a
// promoted slave outranks the old master however often that one restarts unseen.
type Epoch struct {
	Epoch int64  `json:"epoch"`
	Start int64  `json:"start"` // position in the log; [Epochs.add] may move it
	By    string `json:"by"`    // id of the master: two masters may draw one number
	// Run identifies the master's process. A master whose directory was replaced by an older copy forgets an epoch,
	// and may begin another with the same number and start; only Run then differs. "" if it is not known.
	Run string `json:"run,omitempty"`
	// Lossless is [control.Reign.Lossless].
	Lossless bool `json:"lossless,omitempty"`
}

// is reports whether two records describe the same epoch. The start counts only where a run is not known.
func (e Epoch) is(o Epoch) bool {
	if e.Epoch != o.Epoch || e.By != o.By {
		return false
	}
	if e.Run == "" || o.Run == "" {
		return e.Start == o.Start
	}
	return e.Run == o.Run
}

// PromotionStep is the distance of the epochs of promotions.
const PromotionStep = 1_000_000

// restarts is the number of restarts of a master until its epoch reaches that of another node.
const restarts = 1000

// Epochs is a history, oldest first.
type Epochs []Epoch

// Last is the newest epoch, 0 if there is none.
func (es Epochs) Last() int64 {
	if len(es) == 0 {
		return 0
	}
	return es[len(es)-1].Epoch
}

// newest returns the record of the newest epoch.
func (es Epochs) newest() Epoch {
	if len(es) == 0 {
		return Epoch{}
	}
	return es[len(es)-1]
}

// next returns the epoch that the node with this id begins if it leads now. Two nodes that are promoted at once,
// without contact, begin different ones: the higher one wins.
func (r *record) next(id string, promoted bool) int64 {
	last := max(r.Epochs.Last(), r.Heard)
	if !promoted {
		return last + 1
	}

	hash := crc32.ChecksumIEEE([]byte(id))
	own := int64(hash) % (PromotionStep / restarts)
	return (last/PromotionStep+1)*PromotionStep + own*restarts
}

// At returns the epoch of the byte at pos, and the position at which the next one begins: MaxInt64 if none does.
func (es Epochs) At(pos int64) (epoch, next int64) {
	for i := len(es) - 1; i >= 0; i-- {
		if es[i].Start <= pos {
			if i+1 < len(es) {
				return es[i].Epoch, es[i+1].Start
			}
			return es[i].Epoch, 1<<63 - 1
		}
	}
	if len(es) > 0 {
		return 0, es[0].Start
	}
	return 0, 1<<63 - 1
}

// upTo returns the history of a log that ends at end: it drops the epochs that begin later.
func (es Epochs) upTo(end int64) Epochs {
	n := len(es)
	for n > 0 && es[n-1].Start > end {
		n--
	}
	return es[:n:n]
}

// sameStart bounds the epochs that are kept among those that began at one position.
const sameStart = 8

// add returns the history with one more epoch. Epochs that began at the same position have left nothing here, but a
// slave may have bytes of them that this node has lost. The last ones are kept, so that those bytes can be identified.
//
// A power cut may leave a log that ends before the last epochs of its master began. They are kept too, and start where
// e does.
func (es Epochs) add(e Epoch) Epochs {
	es = slices.DeleteFunc(slices.Clone(es), func(o Epoch) bool {
		return o.Start > e.Start && o.By != e.By
	})

	first := len(es)
	for first > 0 && es[first-1].Start >= e.Start {
		first--
		es[first].Start = e.Start
	}

	keepFrom := max(first, len(es)-sameStart+1)
	return append(slices.Delete(es, first, keepFrom), e)
}

// prune forgets epochs that ended before low.
func (es Epochs) prune(low int64) Epochs {
	for len(es) > 1 && es[1].Start <= low && es[0].Start < low {
		es = es[1:]
	}
	return es
}

// validate checks a history that came from outside.
func (es Epochs) validate() error {
	for i, e := range es {
		backwards := i > 0 && (e.Epoch <= es[i-1].Epoch || e.Start < es[i-1].Start)
		if e.Epoch <= 0 || e.Start < 0 || backwards {
			return fmt.Errorf("epoch %d at %d is out of order", e.Epoch, e.Start)
		}
	}
	return nil
}

// forkPoint returns where two histories part: the end of the newest epoch that both began at the same place,
// as far as both have it. The bytes before all epochs count as one that both began at 0.
func forkPoint(a Epochs, aEnd int64, b Epochs, bEnd int64) (pos int64) {
	a = append(Epochs{{}}, a...)
	b = append(Epochs{{}}, b...)
	end := func(es Epochs, i int, end int64) int64 {
		if i+1 < len(es) {
			return min(end, es[i+1].Start)
		}
		return end
	}

	// The search ends at the latest with the epoch 0 that was put in front of both.
	i := len(a) - 1
	j := -1
	for ; j < 0; i-- {
		j = slices.IndexFunc(b, a[i].is)
	}
	return min(end(a, i+1, aEnd), end(b, j, bEnd))
}

// record is the stored state of a node: <root>/rmq/epochs.
//
// The file is one line: the CRC-32 of the rest in eight hexadecimal digits, a space, and JSON.
type record struct {
	Group  uint64 `json:"group,string"` // drawn by the first master, taken over by its slaves
	Epochs Epochs `json:"epochs"`
	// Heard is the newest epoch that this node has seen. Its log may have no bytes of it.
	Heard int64 `json:"heard,omitempty"`
	// Role is the role that the node has taken against its configuration: "leader" after a promotion,
	// "follower" when another node was promoted; "" as configured.
	Role   string `json:"role,omitempty"`
	Leader string `json:"leader,omitempty"` // replication address of the leader
	Client string `json:"client,omitempty"` // where clients reach it
	// Former is the replication address of the master in whose place this node was promoted, until
	// that master has received the announcement.
	Former string `json:"former,omitempty"`
	// Formers are masters that were replaced by earlier promotions, and have not received an announcement either.
	Formers []string `json:"formers,omitempty"`
	// Mode is the mode of the master that this node has followed last, or its own as a master. Dual write stays in force
	// until the configured role differs from Asked, which is the role that was configured at that time.
	Mode  string `json:"mode,omitempty"`
	Asked string `json:"asked,omitempty"`
	// Replicas are the slaves that a master has had in sync. After a power cut they must report before it may lead again.
	// Copies is the number of nodes, this one included, that had each message before its ack during that time;
	// 0: as configured.
	Replicas []string `json:"replicas,omitempty"`
	Copies   int      `json:"copies,omitempty"`
	// Lost is set from a power cut until Replicas have reported.
	Lost bool `json:"lost,omitempty"`
	// Slaves are those that have followed this node while it led, the newest last. One of them may have been promoted
	// while it was away.
	Slaves []string `json:"slaves,omitempty"`
	// Hosts are the nodes that have shared the log since it has users, the newest last. See strangers.go.
	Hosts []knownHost `json:"hosts,omitempty"`
	// Lease is set if this node has stopped in order and left the lead to one of them for [byeLease].
	Lease bool `json:"lease,omitempty"`
	// Peers are the nodes that have a copy of the log, the newest last. See fetch.go.
	Peers []knownPeer `json:"peers,omitempty"`
	// Node and Partner are the random ids of a pair with automatic failover. A spare has its master as Partner.
	Node    string `json:"node,omitempty"`
	Partner string `json:"partner,omitempty"`
	// Paired is set from the first partner on, until automatic failover is off. Before that a master keeps its Mode.
	Paired bool `json:"paired,omitempty"`
	// Successor is the id of the slave for which this master has stepped down, until it follows.
	Successor string `json:"successor,omitempty"`
	// CompleteAt marks the position at which a slave that was empty has all that its master had.
	CompleteAt int64 `json:"completeAt,omitempty"`
	// Places are the last two at which this directory has led, the newest last.
	Places []addressPair `json:"places,omitempty"`
	// Seq counts the saves, so that the newer of the file and its copy is known. Earlier releases drop it.
	Seq int64 `json:"seq,omitempty"`
}

// lead makes r the record of a master that leads again after a restart.
func (r *record) lead() {
	r.Role = roleLeader
	r.Leader = ""
	r.Client = ""
	r.Node = ""
	r.Partner = ""
	r.Successor = ""
}

// unannounced returns the replication addresses of replaced masters that have yet to receive the announcement.
func (r *record) unannounced() []string {
	if r.Former == "" {
		return r.Formers
	}
	return append([]string{r.Former}, r.Formers...)
}

// maxSlaves bounds record.Slaves.
const maxSlaves = 16

const (
	recordName   = "epochs"
	roleLeader   = "leader"
	roleFollower = "follower"
)
