// Package freeport finds ports for servers that start beside many others, as in tests.
package freeport

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// The kernel takes the local ports of outgoing connections from 32768 up. Such a port could be taken between the check
// and the moment when a child listens on it. The default ports of name servers and brokers are below firstPort.
const firstPort, lastPort = 11_000, 32_000

// blockPorts is the number of consecutive ports that a process reserves.
const blockPorts = 400

// own is the block of this process. Listening on its first port reserves the whole block against all processes that
// use this package, also while the node that uses a port is down.
var own struct {
	sync.Mutex
	lock net.Listener // until the process ends
	next int          // the next port to try; wraps round at the end of the block
}

// Take returns the first of n consecutive ports on which nothing listens on any of the hosts; without hosts, on
// 127.0.0.1. No other process gets them as long as this one lives. This one gets them again only after the rest of
// its block of some hundred ports.
func Take(ctx context.Context, n int, hosts ...string) (int, error) {
	if len(hosts) == 0 {
		hosts = []string{"127.0.0.1"}
	}
	own.Lock()
	defer own.Unlock()
	if own.lock == nil {
		if err := takeBlock(ctx); err != nil {
			return 0, err
		}
	}

	begin := own.lock.Addr().(*net.TCPAddr).Port + 1
	end := begin + blockPorts - 1
	for range blockPorts {
		if own.next < begin || own.next+n > end {
			own.next = begin
		}
		first := own.next
		own.next++
		if first+n <= end && allFree(ctx, first, n, hosts) {
			own.next = first + n
			return first, nil
		}
	}
	return 0, fmt.Errorf("no %d free ports in a row on %v from %d to %d", n, hosts, begin, end-1)
}

// takeBlock reserves a random free block of ports. The caller holds own's lock.
func takeBlock(ctx context.Context) error {
	const blocks = (lastPort - firstPort) / blockPorts
	for _, i := range rand.Perm(blocks) {
		if l, err := listen(ctx, "127.0.0.1", firstPort+i*blockPorts); err == nil {
			own.lock = l
			return nil
		}
	}
	return fmt.Errorf("the ports from %d to %d belong to %d other processes", firstPort, lastPort, blocks)
}

func allFree(ctx context.Context, first, n int, hosts []string) bool {
	for port := first; port < first+n; port++ {
		for _, host := range hosts {
			l, err := listen(ctx, host, port)
			if err != nil {
				return false
			}
			_ = l.Close() // nothing was accepted
		}
	}
	return true
}

func listen(ctx context.Context, host string, port int) (net.Listener, error) {
	var lc net.ListenConfig
	return lc.Listen(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
}
