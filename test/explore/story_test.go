//go:build explore

package explore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// story is what happens to a world.
type story struct {
	set    switches
	seed   uint64
	events []string
}

// String is the form in which parseStory takes it.
func (s story) String() string {
	return fmt.Sprintf("%v/%d: %s", s.set, s.seed, strings.Join(s.events, ", "))
}

func parseStory(text string) (s story, err error) {
	head, events, _ := strings.Cut(text, ": ")
	set, seed, _ := strings.Cut(head, "/")
	if s.set, err = parseSwitches(set); err != nil {
		return s, err
	}
	if s.seed, err = strconv.ParseUint(seed, 10, 64); err != nil {
		return s, fmt.Errorf("the seed of a story: %w", err)
	}
	s.events = strings.Split(events, ", ")
	for _, name := range s.events {
		if find(name) == nil {
			return s, fmt.Errorf("no event is called %q", name)
		}
	}
	return s, nil
}

func find(name string) *event {
	for i := range all {
		if all[i].name == name {
			return &all[i]
		}
	}
	return nil
}

// hangs is how long a story may take on the real clock. One that takes longer holds a lock while it waits for time to
// pass, or waits for something that never comes.
// A raft group that waits for deletions twice takes over 20 s on a slow machine.
const hangs = 3 * time.Minute

// play runs a story. next chooses its events: it gets the world, and returns nil at the end. The log of the nodes comes back with what was broken.
func play(t *testing.T, s story, next func(w *world) *event) (took time.Duration, log string, err error) {
	var playing atomic.Pointer[world]
	watch := time.AfterFunc(hangs, func() {
		stacks := make([]byte, 16<<20)
		fmt.Fprintf(os.Stderr, "%s\n", stacks[:runtime.Stack(stacks, true)])
		if w := playing.Load(); w != nil {
			fmt.Fprintln(os.Stderr, w.log.String()) // it names the events
		}
		fmt.Fprintf(os.Stderr, "hangs: %v\n", s)
		os.Exit(2)
	})
	defer watch.Stop()
	returned := false
	defer func() {
		if w := playing.Load(); !returned && w != nil { // the panic for a leaked goroutine has only its stack
			fmt.Fprintf(os.Stderr, "%s\npanics: %v\n", w.log.String(), s)
		}
	}()
	for range 2 { // empties the pools: a channel of one world cannot be used in the next
		runtime.GC()
	}
	synctest.Test(t, func(*testing.T) {
		began := time.Now()
		w := newWorld(s.set, s.seed)
		playing.Store(w)
		err = w.play(s.seed, next)
		took = time.Since(began)
		w.log.note("%v", err)
		w.close()
		log = w.log.String()
	})
	returned = true
	return took, log, err
}

func (w *world) play(seed uint64, next func(w *world) *event) error {
	if err := w.startWitness(); err != nil {
		return broken("no start", "%v", err)
	}
	for _, m := range w.nodes {
		if err := m.start(); err != nil {
			return broken("no start", "%v", err)
		}
	}
	time.Sleep(3 * time.Second) // they have found each other
	for _, m := range w.nodes {
		m.earlier = m.Disk.KillImage()
	}
	w.stays.start(w.books.follow)
	w.pops.start(seed)
	if w.set.load {
		w.load.start(w.produce)
	}
	for {
		w.books.meet()
		e := next(w)
		if e == nil {
			return w.settle()
		}
		w.log.note("%s", e.name)
		if err := e.do(w); err != nil {
			return broken("failed", "%s: %v", e.name, err)
		}
		pause := 20 * time.Millisecond
		if w.set.calm {
			pause = 3 * time.Second
		}
		time.Sleep(pause)
	}
}

// again plays the events of s that can happen.
func (s story) again(t *testing.T) (string, error) {
	left := s.events
	_, log, err := play(t, s, func(w *world) *event {
		for len(left) > 0 {
			e := find(left[0])
			left = left[1:]
			if e.cannot(w) == "" {
				return e
			}
		}
		return nil
	})
	return log, err
}

// shrink returns the shortest story that still breaks the same kind of promise, with its log.
func (s story) shrink(t *testing.T, log string, err error) (story, string, error) {
	var f *failure
	if !errors.As(err, &f) {
		return s, log, err
	}
	// What happens at one moment happens in any order, so a story may need some turns to fail.
	fails := func(c story) bool {
		for range 3 {
			l, e := c.again(t)
			var g *failure
			if errors.As(e, &g) && g.kind == f.kind {
				log, err = l, e
				return true
			}
		}
		return false
	}
	for size := len(s.events) / 2; size > 0; size /= 2 {
		for i := 0; i+size <= len(s.events); {
			c := s
			c.events = slices.Delete(slices.Clone(s.events), i, i+size)
			if fails(c) {
				s = c
			} else {
				i += size
			}
		}
	}
	for _, off := range []func(*switches){
		func(x *switches) { x.load = false }, func(x *switches) { x.slow = false }, func(x *switches) { x.small = false }, func(x *switches) { x.calm = true },
		func(x *switches) { x.tier = false }, func(x *switches) { x.batch = false },
	} {
		c := s
		off(&c.set)
		if c.set != s.set && fails(c) {
			s = c
		}
	}
	return s, log, err
}

// atlas notes which triples of events were played under which row of switches.
type atlas struct {
	rows    []switches
	played  map[step]int
	refused map[step]string // why the last event of a triple could not happen
}

// step is three events in order, in a row of switches. -1 stands for the begin of a story.
type step struct{ row, a, b, c int }

// choose returns a walk through the events that prefers triples that were not played yet.
func (a *atlas) choose(row int, rng *rand.Rand, length int, told *[]string) func(w *world) *event {
	last, before := -1, -1
	return func(w *world) *event {
		if len(*told) == length {
			return nil
		}
		best, most := -1, -1
		for _, i := range rng.Perm(len(all)) {
			s := step{row, before, last, i}
			if why := all[i].cannot(w); why != "" {
				a.refused[s] = why
				continue
			}
			worth := 0
			if a.played[s] == 0 {
				worth = len(all)
			}
			for j := range all {
				if next := (step{row, last, i, j}); a.played[next] == 0 && a.refused[next] == "" {
					worth++
				}
			}
			if worth > most {
				best, most = i, worth
			}
		}
		a.played[step{row, before, last, best}]++
		before, last = last, best
		*told = append(*told, all[best].name)
		return &all[best]
	}
}

// count returns how many triples there are, how many were played, and how many cannot be, by the reason: the last event, or the second one,
// could not happen each time that its turn came.
func (a *atlas) count() (total, played int, barred map[string]int) {
	type pair struct{ row, a, b int }
	followed, why := map[pair]bool{}, map[pair]string{}
	for s := range a.played {
		followed[pair{s.row, s.b, s.c}] = true
	}
	for s, reason := range a.refused {
		why[pair{s.row, s.b, s.c}] = reason
	}
	barred = map[string]int{}
	for row := range a.rows {
		for x := range all {
			for y := range all {
				for z := range all {
					total++
					s, first := step{row, x, y, z}, pair{row, x, y}
					switch {
					case a.played[s] > 0:
						played++
					case a.refused[s] != "":
						barred[a.refused[s]]++
					case !followed[first] && why[first] != "":
						barred[why[first]]++
					}
				}
			}
		}
	}
	return total, played, barred
}
