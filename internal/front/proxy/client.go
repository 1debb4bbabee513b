package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"rmq/auth"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

// clientKey identifies a client. It includes the user and the address, by which brokers judge its requests, so that
// nobody gets the rights of another client by using its id.
type clientKey struct {
	id, user string
	host     netip.Addr
}

// client is one client, with a connection of its own to each broker that it uses. It is gone once it has neither called
// nor had a stream for a while. Its connections are then closed, and brokers forget it like any other client.
// Safe for concurrent use.
type client struct {
	s *Server
	clientKey
	from    netip.AddrPort
	version int32
	began   time.Time // its first call
	// oneAddress is set for a library that cannot go on with the next address of a queue.
	oneAddress bool
	place      *memory.Holder // of limits.clients
	places     int64          // that it takes there; under the lock of the server
	large      chan struct{}  // has an element for each of its pops of a large batch
	acks       gatherer

	signing     sync.Mutex
	credentials auth.Credentials
	signer      *acl.Signer // nil: requests go unsigned

	mu       sync.Mutex
	language codec.Language
	links    map[string]*remoting.Conn // by the address of the broker, "" for the one in this process
	role     role
	stream   *telemetry // nil: there is none
	looked   time.Time  // its last look into the retry topic; see sentBack
	seen     time.Time  // its last call, or the end of its stream
	waiting  int        // receives under way
	gone     bool       // new calls of its id make another client
	hungUp   bool
	changing sync.WaitGroup // calls that change something; none is added once it is gone
}

// client returns the client that makes a call, and creates it if it is new. A status means that the call is refused.
func (s *Server) client(ctx context.Context) (*client, *v2.Status) {
	who, no := s.caller(ctx)
	if no != nil {
		return nil, no
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.clients[who.clientKey]
	if c == nil {
		place := &s.connectionOf(ctx).clients
		if !place.Take(1, 0) {
			return nil, statusf(v2.Code_TOO_MANY_REQUESTS,
				"this connection has as many client ids as the memory of the broker allows: "+
					"use fewer, or raise memoryLimit")
		}
		language := codec.ParseLanguage(header(ctx, headerLanguage))
		version := header(ctx, headerVersion)
		c = &client{
			s:          s,
			clientKey:  who.clientKey,
			from:       who.from,
			language:   language,
			version:    versionNumber(version),
			oneAddress: needsOneAddress(language, version),
			place:      place,
			places:     1,
			large:      make(chan struct{}, largePops),
			began:      time.Now(),
			links:      map[string]*remoting.Conn{},
		}
		s.clients[who.clientKey] = c
	}
	c.signWith(who.credentials)

	c.mu.Lock()
	c.seen = time.Now()
	c.mu.Unlock()
	return c, nil
}

// changer is client for a call that a goodbye must not cut off. Without a status the caller ends with c.changing.Done.
func (s *Server) changer(ctx context.Context) (*client, *v2.Status) {
	for {
		c, no := s.client(ctx)
		if no != nil {
			return nil, no
		}
		c.mu.Lock()
		gone := c.gone
		if !gone {
			c.changing.Add(1)
		}
		c.mu.Unlock()
		if !gone {
			return c, nil
		}
	}
}

// makeRoom counts the memory of a client's settings, and reports whether there is enough.
func (c *client) makeRoom(settings *v2.Settings) bool {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	more := 1 + int64(proto.Size(settings))/settingsBytes - c.places
	if more <= 0 || c.s.clients[c.clientKey] != c {
		return more <= 0
	}
	if !c.place.Take(more, 0) {
		return false
	}
	c.places += more
	return true
}

// signWith sets the credentials for the client's requests. The password of its user may have changed.
func (c *client) signWith(credentials auth.Credentials) {
	c.signing.Lock()
	defer c.signing.Unlock()
	if credentials != c.credentials {
		c.credentials = credentials
		c.signer = acl.NewSigner(credentials)
	}
}

// A client without a stream counts as gone after so long without a call. Clients send a heartbeat every 10 s, that for
// Rust every 30 s. The sooner a client is forgotten, the sooner others get its messages.
const (
	clientSilence = 15 * time.Second
	rustSilence   = 45 * time.Second
)

// sweep forgets clients that have gone.
func (s *Server) sweep(now time.Time) {
	var gone []*client
	s.mu.Lock()
	for key, c := range s.clients {
		c.mu.Lock()
		silence := clientSilence
		if c.language == codec.Rust {
			silence = rustSilence
		}
		c.gone = c.stream == nil && c.waiting == 0 && now.Sub(c.seen) > silence
		if c.gone {
			delete(s.clients, key)
			c.place.Release(c.places)
			gone = append(gone, c)
		}
		c.mu.Unlock()
	}
	s.mu.Unlock()

	for _, c := range gone {
		c.hangUp()
	}
}

// leave forgets a client that has announced its end. Its calls under way finish, and then others get its messages.
func (c *client) leave(ctx context.Context) {
	c.s.mu.Lock()
	if c.s.clients[c.clientKey] == c {
		delete(c.s.clients, c.clientKey)
		c.place.Release(c.places)
	}
	c.s.mu.Unlock()

	c.mu.Lock()
	c.gone = true
	c.mu.Unlock()
	c.changing.Wait() // each has a time limit

	defer c.hangUp()
	c.mu.Lock()
	group := cmp.Or(c.role.joined, c.role.group())
	links := slices.Collect(maps.Values(c.links))
	c.mu.Unlock()
	if group == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerTime)
	defer cancel()
	run.Each(len(links), func(i int) {
		req := codec.RequestWith(codec.RequestUnregisterClient, codec.UnregisterClientHeader{ClientID: c.id, ConsumerGroup: group})
		req.AddBool(codec.ExtRelease, true)
		_, _ = c.ask(ctx, links[i], req) // without it the messages come again later
	})
}

// hasLeft reports whether the client is forgotten.
func (c *client) hasLeft() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.gone
}

// hangUp closes the client's connections to brokers.
func (c *client) hangUp() {
	c.mu.Lock()
	c.hungUp = true
	links := c.links
	c.links = map[string]*remoting.Conn{}
	c.mu.Unlock()
	for _, l := range links {
		_ = l.Close() // the only error is that it was closed already
	}
}

// stay keeps the client from being forgotten until the result is called.
func (c *client) stay() (done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.waiting--
		c.seen = time.Now()
	}
}

// needsOneAddress reports whether a library fails for a queue with several addresses of which one is down. That for C#
// uses only the first, and that for Go before 5.1.3 has to reach all. That for Node, which calls its language HTTP,
// takes no list at all.
func needsOneAddress(language codec.Language, version string) bool {
	switch language {
	case codec.HTTP, codec.NodeJS, codec.DotNet:
		return true
	case codec.Go:
		v := make([]int, 3)
		// A version that cannot be read counts as old.
		_, _ = fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d.%d", &v[0], &v[1], &v[2])
		return slices.Compare(v, []int{5, 1, 3}) < 0
	}
	return false
}

// due reports whether the client's last look into the retry topic of its group was at least period ago. If so, it
// records a new look.
func (c *client) due(period time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	if now.Sub(c.looked) < period {
		return false
	}
	c.looked = now
	return true
}

// link returns the connection to the broker at addr, "" for the one in this process. A new one begins with a heartbeat,
// so that the broker registers the client before it serves it.
func (c *client) link(ctx context.Context, addr string) (*remoting.Conn, error) {
	c.mu.Lock()
	l := c.links[addr]
	c.mu.Unlock()
	if l != nil && !isDone(l) {
		return l, nil
	}

	l, err := c.s.connect(ctx, c, addr)
	if err != nil {
		return nil, err
	}

	// The lock was not held while connecting. The client may have left, or another call may have been faster.
	c.mu.Lock()
	now := c.links[addr]
	connected := now != nil && !isDone(now)
	if c.hungUp || connected {
		c.mu.Unlock()
		_ = l.Close() // it was never used
		if now == nil {
			return nil, fmt.Errorf("%w: the client has said that it stops", remoting.ErrClosed)
		}
		return now, nil
	}
	c.links[addr] = l
	c.mu.Unlock()

	if beat := c.heartbeat(); beat != nil {
		if _, err := c.ask(ctx, l, beat); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// isDone reports whether a connection has ended.
func isDone(l *remoting.Conn) bool {
	select {
	case <-l.Done():
		return true
	default:
		return false
	}
}

// errNotAsked is wrapped in the errors of requests that have not left this node.
var errNotAsked = errors.New("no connection to the broker")

// call sends a request to the broker at addr and waits for the answer.
func (c *client) call(ctx context.Context, addr string, req *codec.Command) (*codec.Command, error) {
	l, err := c.link(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotAsked, err)
	}
	return c.ask(ctx, l, req)
}

// ask signs a request, sends it over l, and waits for the answer.
func (c *client) ask(ctx context.Context, l *remoting.Conn, req *codec.Command) (*codec.Command, error) {
	c.sign(req)
	return l.Call(ctx, req)
}

// sign gives req the client's language and version, and its signature if it has credentials.
func (c *client) sign(req *codec.Command) {
	c.mu.Lock()
	req.Language = c.language
	c.mu.Unlock()
	req.Version = c.version
	// The binary header is cheaper than JSON. Only sends use it: the codes of pop do not fit into its 16 bits.
	if req.Code == int32(codec.RequestSendMessageV2) {
		req.Serialize = protocol.Binary
	}

	c.signing.Lock()
	defer c.signing.Unlock()
	if c.signer != nil {
		c.signer.Sign(req)
	}
}
