package harness

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// jvm compiles with one core, and responds ten times slower meanwhile. Each load does a part of its work.
type jvm struct {
	loadsLeft int // until it has compiled everything
	undoneBy  int // loads of work that a freeze causes
	warmUps   int
	loaded    bool
}

type jvmSession struct {
	fakeTarget
	compiling bool
}

func (j *jvm) Name() string { return "fake" }

func (j *jvm) Abilities() DriverAbilities {
	return DriverAbilities{Cold: func(results.Cell) bool { return !j.loaded }, Compiles: func(results.Cell) bool { return true }}
}

func (j *jvm) Open(_ context.Context, c Config) (Session, error) {
	s := &jvmSession{compiling: j.loadsLeft > 0}
	s.opened = time.Now()
	wait := 10 * time.Millisecond
	if s.compiling {
		wait *= 10
		j.loadsLeft--
	}
	s.send = func(ops []*Op) { after(wait, ops) }
	j.loaded = true
	if c.WarmUp {
		j.warmUps++
	} else {
		j.loadsLeft += j.undoneBy
	}
	return s, nil
}

func (s *jvmSession) Counters() Counters {
	c := Counters{CPUNanos: new(int64(time.Since(s.opened))), CompileNanos: new(int64)}
	if s.compiling {
		c.CompileNanos = c.CPUNanos
	}
	return c
}

// Proves that a JVM is measured only after it has compiled, also after each freeze, and is not ranked if it never ends.
func TestWarmUpAwaitsCompilers(t *testing.T) {
	labtest.Long(t)
	for name, c := range map[string]struct {
		jvm      jvm
		warmUps  int
		unranked string
	}{
		"quick":          {jvm: jvm{loadsLeft: 1}, warmUps: 2 + 1 + 1},
		"slow":           {jvm: jvm{loadsLeft: 15}, warmUps: 16 + 1 + 1},
		"after a freeze": {jvm: jvm{loadsLeft: 1, undoneBy: 2}, warmUps: 2 + 1 + 2},
		"endless":        {jvm: jvm{loadsLeft: 1000}, warmUps: 21 + 2 + 2, unranked: "not warm, its JVM compiled with 1.0 cores: raise --server-warmup"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, sum := searched(t, nil, func(p *Plan) {
					p.Drivers["fake"], p.Search, p.ServerWarmup = &c.jvm, 0, 2*warmStep
				})
				require.Equal(t, c.warmUps, c.jvm.warmUps)
				require.Equal(t, c.unranked, sum.Unranked)
				if c.unranked == "" {
					require.InDelta(t, 800, sum.Rate.Interval.Lo, 40)
				}
			})
		})
	}
}
