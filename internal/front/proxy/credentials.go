package proxy

import (
	"context"
	"encoding/hex"
	"net"
	"net/netip"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"rmq/auth"
	"rmq/internal/broker"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
)

// Headers that clients send with each call.
const (
	headerClientID      = "x-mq-client-id"
	headerLanguage      = "x-mq-language"
	headerVersion       = "x-mq-client-version"
	headerDate          = "x-mq-date-time"
	headerAuthorization = "authorization"
)

// caller is the client that makes a call, according to its headers.
type caller struct {
	clientKey
	from        netip.AddrPort
	credentials auth.Credentials // without an access key: none are needed
}

// header returns a header of a call, "" if it has none.
func header(ctx context.Context, name string) string {
	if v := metadata.ValueFromIncomingContext(ctx, name); len(v) > 0 {
		return strings.TrimSpace(v[0])
	}
	return ""
}

// caller identifies the client that makes a call. It does not trust other headers of Apache's proxy, such as those for
// the address of a client.
func (s *Server) caller(ctx context.Context) (caller, *v2.Status) {
	var c caller
	c.id = header(ctx, headerClientID)
	if p, ok := peer.FromContext(ctx); ok {
		if tcp, ok := p.Addr.(*net.TCPAddr); ok {
			from := tcp.AddrPort()
			c.host = from.Addr().Unmap()
			c.from = netip.AddrPortFrom(c.host, from.Port())
		}
	}

	if why := s.connectionOf(ctx).admit(s.broker, c.host); why != nil {
		if s.told.Due(why.Error()) {
			s.log.Warn("access denied", "peer", c.from, "client", c.id, "why", why)
		}
		return caller{}, statusf(v2.Code_FORBIDDEN, "%v", why)
	}
	if why := s.broker.Metadata().Users.Suspended(); why != nil {
		return caller{}, statusf(codeAway, "%v", why)
	}
	if s.broker.Metadata().Users.Required() {
		var why string
		c.credentials, why = s.login(ctx)
		if why != "" {
			key := c.from.Addr().String() + why
			if s.told.Due(key) {
				s.log.Warn("access denied", "peer", c.from, "client", c.id, "why", why)
			}
			return caller{}, statusf(v2.Code_UNAUTHORIZED, "%s", why)
		}
		c.user = c.credentials.AccessKey
	}

	if c.id == "" {
		return caller{}, statusf(v2.Code_CLIENT_ID_REQUIRED, "the call has no client id: send it in the header %s",
			headerClientID)
	}
	if len(c.id) > maxIDBytes {
		return caller{}, statusf(v2.Code_BAD_REQUEST, "the client id has %d bytes, the limit is %d", len(c.id), maxIDBytes)
	}
	return c, nil
}

// admit is [broker.Broker.Admit], once for each configuration.
func (c *connection) admit(b *broker.Broker, from netip.Addr) error {
	conf := b.Config()
	if c.admitted.Load() == conf {
		return nil
	}
	err := b.Admit(from)
	if err == nil {
		c.admitted.Store(conf)
	}
	return err
}

// login finds the user who has signed the date of a call, or returns the reason for a refusal. The broker checks the
// user's rights, and whether the user is enabled.
func (s *Server) login(ctx context.Context) (auth.Credentials, string) {
	fields := map[string]string{}
	_, text, _ := strings.Cut(header(ctx, headerAuthorization), " ")
	for f := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(f), "=")
		fields[name] = value
	}

	name, _, _ := strings.Cut(fields["Credential"], "/")
	date := header(ctx, headerDate)
	switch {
	case name == "":
		return auth.Credentials{}, "access denied: the call is not signed: give the client an access key and its secret"
	case date == "":
		return auth.Credentials{}, "access denied: the call has a signature and no header " + headerDate
	}

	sum, err := hex.DecodeString(fields["Signature"])
	who, ok := s.broker.Metadata().Users.Table().Login(name, date, sum)
	if err != nil || !ok {
		return auth.Credentials{}, "access denied: no user has this access key and secret"
	}
	return who, ""
}

// checkRoute rejects a client whose user has no right to a topic. No request for a route reaches the broker, which checks
// all others.
func (s *Server) checkRoute(c *client, topic string) *v2.Status {
	from := s.broker.Config().Source(c.host, netip.Addr{})
	who := s.broker.Metadata().Users.Guard.Rules().Caller(c.user, from, netip.Addr{})
	if no := who.CheckTopic([]byte(topic), acl.Route); no != nil {
		return statusf(v2.Code_UNAUTHORIZED, "%s", no.Remark)
	}
	return nil
}

// languages maps the languages whose names in settings differ from those of remoting.
var languages = map[v2.Language]codec.Language{
	v2.Language_GOLANG:  codec.Go,
	v2.Language_DOT_NET: codec.DotNet,
	v2.Language_NODE_JS: codec.NodeJS,
}

// versionNumber returns the number of a version such as 5.2.1, for listings. An unknown version gets the number of this
// broker.
func versionNumber(text string) int32 {
	name := "V" + strings.ReplaceAll(text, ".", "_")
	for n := range int32(700) {
		if codec.VersionName(n) == name {
			return n
		}
	}
	return codec.Version
}
