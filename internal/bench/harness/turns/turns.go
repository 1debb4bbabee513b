// Package turns lets the sides of a comparison load a machine one at a time.
//
// All sides start together and read back together, because neither is measured. In between only one runs:
//
//	A  start |▇▇|  |  |▇▇|▇▇|  | read back
//	B  start |  |▇▇|▇▇|  |  |▇▇| read back
//	          cycle cycle cycle
package turns

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"

	"rmq/internal/base/run"
)

// Side is one participant, for its own goroutine.
type Side struct {
	more     chan bool     // ends a turn, with whether another is wanted; closed when the side has returned
	begin    chan struct{} // begins a turn
	finished chan struct{} // closed when no side wants another
	passes   int           // cycles without a turn after each one
	started  bool
}

// Every gives the side a turn only in every nth cycle, from the first on.
func (s *Side) Every(n int) { s.passes = n - 1 }

// Await ends the side's turn, if it has one, and returns when its next begins. A side whose context has ended still
// gets its turn, because the others end theirs at once.
func (s *Side) Await() {
	cycles := 1
	if s.started {
		cycles += s.passes
	}
	s.started = true
	for range cycles {
		s.more <- true
		<-s.begin
	}
}

// Finish ends the side's last turn, and returns when all sides have had theirs.
func (s *Side) Finish() {
	s.more <- false
	<-s.finished
}

// Alternate calls f for n sides, each on its own goroutine, and returns when all have returned. Each cycle of turns has
// a new random order: with a fixed one, a machine that changes in the same rhythm would look like a difference.
func Alternate(n int, rng *rand.Rand, f func(i int, s *Side)) {
	g := run.New(context.Background(), "turns")
	finished := make(chan struct{})
	var sides []*Side
	for i := range n {
		s := &Side{more: make(chan bool), begin: make(chan struct{}), finished: finished}
		sides = append(sides, s)
		g.Go(strconv.Itoa(i), func(context.Context) error {
			defer close(s.more)
			f(i, s)
			return nil
		})
	}
	for sides = slices.DeleteFunc(sides, (*Side).done); len(sides) > 0; {
		rng.Shuffle(len(sides), func(i, j int) { sides[i], sides[j] = sides[j], sides[i] })
		sides = slices.DeleteFunc(sides, func(s *Side) bool {
			s.begin <- struct{}{}
			return s.done()
		})
	}
	close(finished)
	_ = g.Wait() // none fails
}

// done waits for the end of a turn, and reports whether it was the side's last.
func (s *Side) done() bool { return !<-s.more }
