package run

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for n, rounds := range map[int]time.Duration{0: 0, 1: 1, atOnce: 1, atOnce + 1: 2} {
			calls := make([]int, n)
			began := time.Now()
			Each(n, func(i int) { time.Sleep(time.Second); calls[i]++ })
			require.Equal(t, rounds*time.Second, time.Since(began))
			for _, c := range calls {
				require.Equal(t, 1, c)
			}
		}
		for bad := range 3 {
			require.PanicsWithValue(t, "bad", func() {
				Each(3, func(i int) {
					if time.Sleep(time.Second); i == bad {
						panic("bad")
					}
				})
			})
		}
	})
}

// Proves that the error is that of the lowest index, also if it comes last.
func TestUntilError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		done, err := UntilError(1000, func(i int) error {
			calls.Add(1)
			time.Sleep(time.Duration(1000 - i))
			if i == 5 || i == atOnce-1 {
				return fmt.Errorf("call %d", i)
			}
			return nil
		})
		require.EqualError(t, err, "call 5")
		require.Equal(t, 5, done)
		require.EqualValues(t, atOnce, calls.Load())
	})
}
