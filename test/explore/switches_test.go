//go:build explore

package explore

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"rmq/replication/modes"
)

// topology is how many nodes there are and how they replicate: the place of a mode in the registry.
type topology int

const (
	single topology = iota
	async
	dual // synchronous dual write
	raft
	failover // a pair with automatic failover
	topologies
)

func (t topology) mode() modes.Mode { return modes.At(int(t)) }

// failsOver reports whether leaders change without an operator, and confirm nothing that a successor may lack.
func (t topology) failsOver() bool { return t.mode().FailsOver() }

// switches are how a world is set up.
type switches struct {
	topology topology
	sync     bool // SYNC_FLUSH
	calm     bool // seconds pass between events, else milliseconds
	small    bool // segments of 64 KiB
	slow     bool // each sync of a drive takes 30 ms
	load     bool // a producer goes on sending
	tier     bool // the log goes into a bucket, and soon leaves the disks
	batch    bool // producers also send batches, to a topic with queue.type=BatchCQ
}

// values returns s as numbers, for covering pairs of them.
func (s switches) values() []int {
	v := []int{int(s.topology)}
	for _, on := range []bool{s.sync, s.calm, s.small, s.slow, s.load, s.tier, s.batch} {
		n := 0
		if on {
			n = 1
		}
		v = append(v, n)
	}
	return v
}

func (s switches) String() string {
	words := []string{[]string{"single", "async", "dual", "raft", "failover"}[s.topology]}
	for _, w := range []struct {
		name string
		on   bool
	}{{"sync", s.sync}, {"calm", s.calm}, {"small", s.small}, {"slow", s.slow}, {"load", s.load}, {"tier", s.tier}, {"batch", s.batch}} {
		if w.on {
			words = append(words, w.name)
		}
	}
	return strings.Join(words, "+")
}

// parseSwitches reads what String writes.
func parseSwitches(text string) (switches, error) {
	for _, s := range allSwitches() {
		if s.String() == text {
			return s, nil
		}
	}
	return switches{}, fmt.Errorf("switches %q: the first is single, async, dual, raft or failover, then any of +sync+calm+small+slow+load+tier+batch in this order", text)
}

func allSwitches() (all []switches) {
	for i := range int(topologies) << 7 {
		all = append(all, switches{topology(i >> 7), i&64 != 0, i&32 != 0, i&16 != 0, i&8 != 0, i&4 != 0, i&2 != 0, i&1 != 0})
	}
	return all
}

// pairwise returns few settings in which each pair of two switches has each pair of their values.
func pairwise(rng *rand.Rand) (rows []switches) {
	type pair [4]int // two switches, and their values
	open := map[pair]bool{}
	pairs := func(s switches) (of []pair) {
		v := s.values()
		for i := range v {
			for j := range i {
				of = append(of, pair{i, j, v[i], v[j]})
			}
		}
		return of
	}
	all := allSwitches()
	for _, s := range all {
		for _, p := range pairs(s) {
			open[p] = true
		}
	}
	for len(open) > 0 {
		best, most := switches{}, 0
		for _, i := range rng.Perm(len(all)) {
			n := 0
			for _, p := range pairs(all[i]) {
				if open[p] {
					n++
				}
			}
			if n > most {
				best, most = all[i], n
			}
		}
		for _, p := range pairs(best) {
			delete(open, p)
		}
		rows = append(rows, best)
	}
	return rows
}
