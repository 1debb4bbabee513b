package tables

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/brokertest"
)

// Proves that changes that come together share a write, and that no call returns before its change is saved.
func TestSaverSharesWrites(t *testing.T) {
	m := &brokertest.MetaLog{Docs: map[string][]byte{}}
	state := 0
	s := Saver{Log: m, Name: "doc", Encode: func() []byte { return fmt.Append(nil, state) }}
	state = 1
	s.Changed()
	require.NoError(t, s.Save())
	require.NoError(t, s.Save())
	require.Equal(t, 1, m.Saves)
	m.Err = errors.New("no disk")
	s.Changed()
	require.ErrorIs(t, s.Save(), m.Err)
	m.Err = nil
	require.NoError(t, s.Save())
	require.Equal(t, 2, m.Saves)
}

// Proves that callers wait for two writes at most, also if these fail.
func TestSaverSharesOutcome(t *testing.T) {
	for _, outcome := range []error{nil, errors.New("no replica")} {
		synctest.Test(t, func(t *testing.T) {
			s := Saver{Log: &brokertest.MetaLog{Docs: map[string][]byte{}, Err: outcome}, Encode: func() []byte {
				time.Sleep(time.Second)
				return nil
			}}
			began := time.Now()
			var errs [20]error
			var wg sync.WaitGroup
			for i := range errs {
				s.Changed()
				wg.Go(func() { errs[i] = s.Save() })
				synctest.Wait()
			}
			wg.Wait()
			require.Equal(t, 2*time.Second, time.Since(began))
			for _, err := range errs {
				require.Equal(t, outcome, err)
			}
			require.Equal(t, outcome != nil, s.Dirty())
		})
	}
}
