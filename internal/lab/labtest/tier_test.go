package labtest

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
)

// ending records how a test would have ended.
type ending struct {
	testing.TB
	how string
}

func (e *ending) end(how string) {
	if e.how == "" {
		e.how = how
	}
}

func (e *ending) Skip(args ...any)                  { e.end("skip: " + fmt.Sprint(args...)) }
func (e *ending) Skipf(format string, args ...any)  { e.end("skip: " + fmt.Sprintf(format, args...)) }
func (e *ending) Fatalf(format string, args ...any) { e.end("fail: " + fmt.Sprintf(format, args...)) }

func longInHelper(t testing.TB) { Long(t) }

// Proves that no test is skipped in every tier.
func TestTiers(t *testing.T) {
	present := Need{What: "air", Missing: func() string { return "" }}
	for _, c := range []struct {
		test        func(testing.TB)
		first, long string
	}{
		{func(t testing.TB) { Long(t) }, "^skip: it is long", "^$"},
		{func(t testing.TB) { Needs(t, present) }, "^skip: it needs air", "^$"},
		{func(t testing.TB) { Needs(t, present, Tool("no-such-tool")) }, "^skip: it needs air, no-such-tool", "^fail: it needs no-such-tool"},
		{longInHelper, "^fail: .*longInHelper to TestTiers", "^$"},
	} {
		for tier, want := range map[string]string{"": c.first, "long": c.long, "full": c.long} {
			t.Setenv(tierVariable, tier)
			e := &ending{TB: t}
			c.test(e)
			assert.Regexp(t, want, e.how, "tier %q", tier)
		}
	}
}

func TestSeedAndRounds(t *testing.T) {
	t.Setenv(tierVariable, "")
	t.Setenv("RMQ_ROUNDS", "")
	assert.Equal(t, 2, Sample(t, 2, 9))
	t.Setenv(tierVariable, "long")
	assert.Equal(t, 9, Sample(t, 2, 9))
	t.Setenv("RMQ_ROUNDS", "50")
	assert.Equal(t, 50, Sample(t, 2, 9))

	t.Setenv("RMQ_SEED", "7")
	assert.EqualValues(t, 7, Seed(t))
	t.Setenv("RMQ_SEED", "seven")
	e := &ending{TB: t}
	Seed(e)
	assert.Equal(t, "fail: RMQ_SEED=seven: use a whole number", e.how)
}
