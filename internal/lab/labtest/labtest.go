// Package labtest has what the tests of several packages share.
package labtest

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"rmq/internal/base/host"
	"rmq/internal/base/vfs"
)

// Main builds our programs into a new directory, whose name it stores in *dir, for benchmarks and [Long] tests. It then
// runs the tests of a package, and fails if they leave a goroutine behind. It does not return.
func Main(m *testing.M, dir *string) {
	code, err := run(m, dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M, dir *string) (code int, err error) {
	if *dir, err = os.MkdirTemp("", "programs"); err != nil {
		return 1, err
	}
	defer func() { err = errors.Join(err, host.RemoveAll(*dir)) }()

	flag.Parse()
	if !firstTier() || flag.Lookup("test.bench").Value.String() != "" {
		if err := Programs(context.Background(), *dir); err != nil {
			return 1, err
		}
	}
	if code = m.Run(); code == 0 {
		err = goleak.Find()
	}
	return code, err
}

// Eventually polls until ok, on the goroutine of the test, and ends the test after patience.
func Eventually(t testing.TB, patience time.Duration, what string, ok func() bool) {
	t.Helper()
	// The pauses grow, because a wait for an election would take more CPU than the election.
	for began := time.Now(); !ok(); time.Sleep(time.Millisecond + min(time.Since(began)/32, 10*time.Millisecond)) {
		if time.Since(began) > patience {
			t.Fatalf("after %v still not: %s", patience, what)
		}
	}
}

// Never ends the test if bad is true at any poll during span. Unlike testify's, it polls on the goroutine of the test, so no
// poll runs beside what the test does next.
func Never(t testing.TB, span time.Duration, what string, bad func() bool) {
	t.Helper()
	for began := time.Now(); !bad(); time.Sleep(time.Millisecond) {
		if time.Since(began) > span {
			return
		}
	}
	t.Fatalf("within %v: %s", span, what)
}

// Allocates runs f many times and ends the test if a run costs more than most allocations. Allocations of other
// goroutines count too, and a garbage collection empties pools, so it takes the lowest count of several attempts.
func Allocates(t testing.TB, most float64, runs int, f func()) {
	t.Helper()
	least := testing.AllocsPerRun(runs, f)
	for attempt := 0; least > most && attempt < 10; attempt++ {
		least = min(least, testing.AllocsPerRun(runs, f))
	}
	if least > most {
		t.Fatalf("%v allocations a run, more than %v", least, most)
	}
}

// ConnFrom is a connection whose other end has the address of another host.
type ConnFrom struct {
	net.Conn
	Host string
}

// RemoteAddr implements net.Conn.
func (c *ConnFrom) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.ParseIP(c.Host), Port: 5000}
}

// Text is a buffer that may be written and read at the same time.
type Text struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write implements io.Writer.
func (x *Text) Write(b []byte) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.b.Write(b)
}

// String is all that was written.
func (x *Text) String() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.b.String()
}

// NeedsTuned skips a test of the costs of Linux's own path, where files and sockets are plain.
func NeedsTuned(t testing.TB) {
	t.Helper()
	if !vfs.Tuned {
		t.Skip("it counts the costs of the path that is tuned for Linux")
	}
}

// NeedsLinux skips a test that uses what only Linux has.
func NeedsLinux(t testing.TB, what string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has " + what)
	}
}
