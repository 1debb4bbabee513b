package peer

import (
	"math"
	"testing"
	"time"
)

func init() {
	outageBefore = 100 * time.Millisecond
	reviveEvery = 50 * time.Millisecond
}

// NoMemoryAside makes every server too large to stay while others are measured.
func NoMemoryAside(t *testing.T) {
	before := freeAside
	freeAside = math.MaxInt64
	t.Cleanup(func() { freeAside = before })
}

// ShortStall makes a power cut give up on a silent reader at once.
func ShortStall(t *testing.T) {
	before := readStall
	readStall = 10 * time.Millisecond
	t.Cleanup(func() { readStall = before })
}

// Stop ends the processes of a server that a test has started itself.
func (s *Server) Stop() error { return s.stop() }

// KillForRestart does to a server what --kill does.
func (s *Server) KillForRestart() error { return s.killForRestart() }
