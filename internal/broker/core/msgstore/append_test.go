package msgstore

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
)

// pickyLog rejects the appends whose records are keys of rejects, and ends the others on another goroutine.
type pickyLog struct{ rejects map[string]error }

func (l pickyLog) SubmitFront(_ context.Context, as []*engine.Append) (int, error) {
	for i, a := range as {
		if err := l.rejects[string(a.Record)]; err != nil {
			return i, err
		}
		go func() {
			a.Result.Count = 1
			a.Done(a)
		}()
	}
	return len(as), nil
}

// Proves that AppendAll passes over an append that can never be stored, stops at one that may be later, and has waited for the rest.
func TestAppendAll(t *testing.T) {
	never, later := errors.New("never"), errors.New("later")
	as := make([]*engine.Append, 3*submitAtOnce)
	for i := range as {
		as[i] = &engine.Append{}
	}
	const skipped, stopped = submitAtOnce - 1, 2*submitAtOnce + 7
	as[skipped].Record = []byte("never")
	as[stopped].Record = []byte("later")

	log := pickyLog{map[string]error{"never": never, "later": later}}
	n, err := AppendAll(t.Context(), log, as, func(err error) bool { return errors.Is(err, never) })
	require.Equal(t, stopped, n)
	require.ErrorIs(t, err, later)
	require.ErrorIs(t, as[skipped].Err, never)
	for i, a := range as {
		require.Equal(t, i < stopped && i != skipped, a.Result.Count == 1, i)
	}
}
