package acl

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/server/sharedkey"
	"rmq/internal/wire/codec"
)

// Rules select the checks, and hold the table of users.
type Rules struct {
	Authorize bool   // check policies; if false, every user may send all requests that are for users
	Cluster   string // the name of the cluster that this node belongs to
	// Nodes are the credentials of brokers and name servers; nil: there are none.
	Nodes *sharedkey.Ring
	// Unsigned are the request codes that need no signature.
	Unsigned []codec.RequestCode
	// Unchecked are the request codes that every user may send.
	Unchecked []codec.RequestCode
	Table     *Table
}

// Guard decides whether requests are answered. Safe for concurrent use; the zero value lets everything pass.
type Guard struct{ rules atomic.Pointer[Rules] }

// Set replaces the rules; nil lets everything pass. They apply from the next request of every connection on. The caller
// must not change them afterwards.
func (g *Guard) Set(r *Rules) {
	g.rules.Store(r)
}

// Rules returns the rules in force, or nil if nothing is checked.
func (g *Guard) Rules() *Rules {
	return g.rules.Load()
}

// Refusal is the reason why a request is not answered.
type Refusal struct {
	Remark string // for the sender, who may be a stranger
	Why    string // for the log
}

// Session holds the authenticated user of one connection. Not for concurrent use.
type Session struct {
	From netip.Addr // the peer's address, or [Hidden]
	// Claimed is the address of a client for which the peer says it forwards, if any. Policies must allow it as well.
	Claimed netip.Addr

	checked *Rules // in force when the last request was checked
	proven  bool   // that request was authenticated as key
	limited bool   // policies applied to it

	// The last sender, cached for as long as the access key and the rules stay the same.
	rules  *Rules
	key    string
	who    *user // nil for a node
	signer *signer
	until  time.Duration // since began; until then, sends and pulls of this sender skip the signature check

	needs []Need // of the last request that was checked
	found bool   // needs is valid
}

// find returns the needs of the request that was checked last. It caches them, because check and audit both use them.
func (s *Session) find(right *Right, req *codec.Command) (needs []Need, err error) {
	if s.found {
		return s.needs, nil
	}
	needs, err = right.Needs(s.needs[:0], req)
	if err == nil {
		s.needs = needs
		s.found = true
	}
	return needs, err
}

// Rules returns the rules under which the last request was checked.
func (s *Session) Rules() *Rules { return s.checked }

// User returns the sender of the last request that was checked, or "" if it was not authenticated.
func (s *Session) User() string {
	if !s.proven {
		return ""
	}
	return s.key
}

// Node reports whether the last request that was checked was authenticated as coming from a node.
func (s *Session) Node() bool {
	return s.proven && s.who == nil
}

// trusted is the time for which a connection may send and pull messages for a user after a signature was verified,
// without further checks of signatures. Verifying one costs more than all other work on a message.
const trusted = time.Second

// began is the zero of this package's times: time.Since takes half as long as time.Now.
var began = time.Now()

var (
	unsigned = &Refusal{
		Remark: "access denied: the request is not signed, set an access key and a secret key",
		Why:    "not signed",
	}
	// badKeys is the one answer to all failed logins, so that a stranger cannot find out which users exist.
	badKeys = "access denied: unknown access key or wrong secret key"
)

// Check returns nil if a request may be answered. message is set if it sends or pulls messages.
func (g *Guard) Check(s *Session, right *Right, req *codec.Command, message bool) *Refusal {
	r := g.rules.Load()
	s.checked = r
	s.proven = false
	s.limited = false
	s.found = false

	// Some requests need no sender.
	if r == nil || right.who == anybody {
		return nil
	}
	anyNode := r.Nodes != nil && r.Nodes.Open
	if right.who == aNode && anyNode {
		return nil
	}
	if right.who == aUser && !right.super && r.unsigned(req) {
		return nil
	}

	if no := s.identify(r, req, message); no != nil {
		return no
	}
	s.proven = true

	// A node may send everything. A user may never send the requests of nodes, not even a super user.
	switch {
	case s.who == nil:
		return nil
	case right.who == aNode:
		return &Refusal{
			Remark: "access denied: only brokers and name servers send this request, " +
				"with innerClientAuthenticationCredentials",
			Why: "user " + s.key + " is no node",
		}
	case right.super && !s.who.super:
		return &Refusal{
			Remark: "access denied: only a super user may change users and policies",
			Why:    "user " + s.key + " is not a super user",
		}
	case !r.Authorize, s.who.super, slices.Contains(r.Unchecked, codec.RequestCode(req.Code)):
		return nil
	}

	s.limited = true

	// Finding the needs may parse the body, so it comes last.
	needs, err := s.find(right, req)
	if err != nil {
		return &Refusal{"access denied: " + err.Error(), err.Error()}
	}
	return s.allowed(needs)
}

// Sender returns the user or node that sent a request which [Guard.Check] let pass, or "" if it was not authenticated.
func (g *Guard) Sender(req *codec.Command) string {
	if r := g.rules.Load(); r == nil || r.unsigned(req) {
		return ""
	}
	return req.GetString(fieldAccessKey)
}

// Unlimited reports whether [Guard.Allowed] lets a request pass whatever it is about.
func (g *Guard) Unlimited(req *codec.Command) bool {
	return g.rules.Load().unlimited(req)
}

// Super reports whether the sender of a request that [Guard.Check] let pass may do everything. If nothing is checked,
// all senders may.
func (g *Guard) Super(req *codec.Command) bool {
	return g.rules.Load().super(req)
}

// unlimited implements [Guard.Unlimited]. r may be nil.
func (r *Rules) unlimited(req *codec.Command) bool {
	if r == nil || !r.Authorize || r.unsigned(req) {
		return true
	}
	return slices.Contains(r.Unchecked, codec.RequestCode(req.Code)) || r.super(req)
}

// unsigned reports whether a request needs no signature. Check then ignores one that it has.
func (r *Rules) unsigned(req *codec.Command) bool {
	return len(r.Unsigned) > 0 && slices.Contains(r.Unsigned, codec.RequestCode(req.Code))
}

// super implements [Guard.Super]. r may be nil.
func (r *Rules) super(req *codec.Command) bool {
	if r == nil {
		return true
	}
	key := req.GetString(fieldAccessKey)
	secrets := r.Nodes.Secrets(key)
	if len(secrets) == 0 {
		u := r.Table.users[key]
		if u == nil || !u.super || u.disabled {
			return false
		}
		secrets = []string{u.password}
	}
	// Check has verified the signature, unless the request needs none. Then its access key is only a claim so far.
	return !r.unsigned(req) || newSigner(secrets...).verify(req)
}

// allowed returns nil if the session's user has all the rights in needs.
func (s *Session) allowed(needs []Need) *Refusal {
	for _, n := range needs {
		if n.Type == ClusterResource {
			n.Name = []byte(s.rules.Cluster)
		}
		from := s.From
		claimAllowed := s.Claimed.IsValid() && s.who.allows(n, s.Claimed)
		if s.Claimed.IsValid() && !claimAllowed {
			from = s.Claimed
		}
		if s.who.allows(n, from) {
			continue
		}

		where := from.String()
		if from == Hidden {
			where = "an address that may be a forwarder's"
		}
		text := fmt.Sprintf("user %s has no right to %s %s:%s from %s",
			s.key, n.Actions, n.Type, short(string(n.Name)), where)
		if claimAllowed {
			text += fmt.Sprintf(", which forwards for %s: give all brokers the same "+
				"innerClientAuthenticationCredentials, so that they trust each other with addresses", s.Claimed)
		}
		text += s.grant(n)
		return &Refusal{"access denied: " + text, text}
	}
	return nil
}

// plainName has only the letters that names of topics and groups may have.
var plainName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[%|*\w-]{1,255}$`) }) // costly

// grant returns a hint with the command that gives the user the missing right. People will paste it into a shell, so it
// is empty if a name has unusual characters.
func (s *Session) grant(n Need) string {
	if isBookkeeping(n.Type, n.Name) && n.Actions&onBookkeeping == 0 {
		return ". It has the broker's own records, and is for super users only"
	}
	name := string(n.Name)
	at := "-c " + s.rules.Cluster
	if n.Type == ClusterResource {
		name = "*"
	}
	if s.rules.Cluster == "" {
		at = "-b NAMESERVER:PORT"
	}
	if !plainName().MatchString(name) || !plainName().MatchString(s.key) {
		return ""
	}

	resource := fmt.Sprintf("%s:%s", n.Type, name)
	actions := n.Actions & -n.Actions // any one of them will do
	// The new policy replaces the user's entry for the same resource. So it keeps that entry's actions, and there is no
	// hint if it would drop a Deny or a limit on addresses.
	for _, e := range s.who.policies[custom] {
		switch {
		case e.resource.String() != resource:
		case e.decision == Deny || len(e.from) > 0:
			return ""
		default:
			actions |= e.actions
		}
	}
	return fmt.Sprintf(". A super user grants it with: mqadmin createAcl %s -s User:%s -r '%s' -a %s -d Allow",
		at, s.key, resource, actions)
}

// identify authenticates the sender of a request and caches it in s. message is set for a send or a pull.
func (s *Session) identify(r *Rules, req *codec.Command, message bool) *Refusal {
	key, _ := req.Get(fieldAccessKey)
	if len(key) == 0 {
		return unsigned
	}

	// Keep the signer of a connection, whose buffers are used again, until its user or the rules change.
	if s.rules != r || string(key) != s.key {
		*s = Session{
			From:    s.From,
			Claimed: s.Claimed,
			checked: r,
			rules:   r,
			key:     string(key),
			needs:   s.needs,
		}
		secrets := r.Nodes.Secrets(s.key)
		if len(secrets) == 0 {
			s.who = r.Table.users[s.key]
			if s.who == nil {
				s.rules = nil
				return &Refusal{badKeys, fmt.Sprintf("there is no user %q", short(s.key))}
			}
			secrets = []string{s.who.password}
		}
		s.signer = newSigner(secrets...)
	}
	if s.who != nil && s.who.disabled {
		return &Refusal{badKeys, "user " + s.key + " is disabled"}
	}

	// Only sends and pulls use, or extend, the time in which a sender is trusted.
	var now time.Duration
	if message {
		now = time.Since(began)
		if now < s.until {
			return nil
		}
	}
	if !s.signer.verify(req) {
		s.until = 0
		return &Refusal{badKeys, "wrong signature of user " + s.key}
	}
	if message {
		s.until = now + trusted
	}
	return nil
}
