package remoting_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
)

// inProcess returns a client's connection to a new server in this process.
func inProcess(t *testing.T, h remoting.Handler) *remoting.Conn {
	s, err := remoting.NewServer(t.Context(), remoting.ServerOptions{Handler: h})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	near, err := s.Connect(nil, "main")
	require.NoError(t, err)
	c, err := newClient(t, remoting.ClientOptions{}).Attach(near)
	require.NoError(t, err)
	return c
}

// Proves that only a lone caller serves its own request. Any other sender must not wait for the handler.
func TestLoneCallerServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		byCaller := map[string]bool{}
		c := inProcess(t, handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
			byCaller[string(req.Body)] = bytes.Contains(debug.Stack(), []byte("remoting.(*Conn).Call("))
			if string(req.Body) != "held" {
				echo(c, req)
			}
		}})
		call := func(body string) {
			synctest.Wait()
			_, err := c.Call(t.Context(), request(body))
			require.NoError(t, err)
		}
		call("lone")
		require.NoError(t, c.Start(&remoting.Call{Request: request("held"), Done: func(*remoting.Call) {}}))
		call("second")
		require.Equal(t, map[string]bool{"lone": true, "held": false, "second": false}, byCaller)
	})
}

// Proves that requests keep their order and get their responses, whichever goroutine serves them.
func TestInProcessKeepsOrder(t *testing.T) {
	seed := labtest.Seed(t)
	var served [3]int // by sender; calls of a handler never overlap
	c := inProcess(t, handlerFuncs{serve: func(c *remoting.Conn, req *codec.Command) {
		var sender, n int
		_, _ = fmt.Sscan(string(req.Body[:12]), &sender, &n) // a failure breaks the order
		assert.Equal(t, served[sender], n)
		served[sender]++
		echo(c, req)
	}})

	var wg sync.WaitGroup
	for sender := range served {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(seed, uint64(sender)))
			for n := range 300 << sender { // the last one ends alone
				body := fmt.Sprintf("%2d %8d %s", sender, n, strings.Repeat("x", random.IntN(1<<random.IntN(18))))
				if random.IntN(4) == 0 {
					assert.NoError(t, c.Oneway(request(body)))
				} else if resp, err := c.Call(t.Context(), request(body)); assert.NoError(t, err) {
					assert.Equal(t, body, string(resp.Body))
				}
			}
		})
	}
	wg.Wait()
}
