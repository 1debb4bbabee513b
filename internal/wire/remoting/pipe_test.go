package remoting

import (
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// Proves that buffered and waiting writes arrive in order, and that a close loses none.
func TestPipeKeepsOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(labtest.Seed(t), 0))
	sent := make([]byte, 1<<20)
	for i := range sent {
		sent[i] = byte(random.Uint32())
	}
	client, server := newPipe(nil)
	var wg sync.WaitGroup
	wg.Go(func() {
		for rest := sent; len(rest) > 0; {
			b := rest[:min(len(rest), random.IntN(1<<random.IntN(16)))]
			rest = rest[len(b):]
			if !client.tryWrite(b) {
				_, _ = client.Write(b) // the reader misses the bytes
			}
		}
		_ = client.Close()
	})
	got, err := io.ReadAll(server)
	wg.Wait()
	require.NoError(t, err)
	require.Equal(t, sent, got)
}

// Proves that the buffer is bounded, and that deadlines and a close end the calls that wait.
func TestPipeEndsWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := newPipe(nil)
		one := []byte{1}
		require.True(t, client.tryWrite(make([]byte, smallOutbox)))
		require.False(t, client.tryWrite(one))

		calls := []func([]byte) (int, error){client.Read, client.Write}
		for _, call := range calls {
			began := time.Now()
			require.NoError(t, client.SetDeadline(began.Add(time.Second)))
			n, err := call(one)
			require.ErrorIs(t, err, os.ErrDeadlineExceeded)
			require.Zero(t, n)
			require.Equal(t, time.Second, time.Since(began))
		}

		require.NoError(t, client.SetDeadline(time.Time{}))
		errs := make([]error, len(calls))
		var wg sync.WaitGroup
		for i, call := range calls {
			wg.Go(func() { _, errs[i] = call(one) })
		}
		synctest.Wait()
		require.NoError(t, server.Close())
		wg.Wait()
		require.Equal(t, []error{io.EOF, io.ErrClosedPipe}, errs)
		require.False(t, server.tryWrite(one))
	})
}

// Proves that only one goroutine at a time does the work of a reader, and that no writer passes unread bytes.
func TestPipeLendsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := newPipe(nil)
		reader := &Conn{}
		require.Nil(t, client.borrowReader(), "the reader is busy")
		woken := make(chan struct{}, 1)
		go func() {
			server.await(reader)
			woken <- struct{}{}
		}()
		synctest.Wait()
		require.Same(t, reader, client.borrowReader())
		require.Nil(t, client.borrowReader(), "it is lent")

		require.True(t, client.tryWrite([]byte("x")))
		synctest.Wait()
		require.Empty(t, woken)

		client.out.borrowed = false // as returnReader, before the reader has run
		require.Nil(t, client.borrowReader(), "bytes are unread")
		client.returnReader()
		<-woken
	})
}
