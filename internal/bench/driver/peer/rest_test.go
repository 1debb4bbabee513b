package peer

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// Proves that only a JVM on a disk with room keeps more than the plan has reserved.
func TestAllowance(t *testing.T) {
	const gib = int64(1 << 30)
	assert.Equal(t, 10*gib, allowance(true, 200*gib, 41*gib))
	assert.Equal(t, gib, allowance(true, 200*gib, 39*gib), "a crowded disk")
	assert.Equal(t, gib, allowance(true, 10*gib, 9*gib), "a small disk")
	assert.Equal(t, gib, allowance(true, 0, 0), "an unknown disk")
	assert.Equal(t, gib, allowance(false, 200*gib, 100*gib), "a new process is as fast")
}
