package acl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"

	"rmq/auth"
	"rmq/internal/base/config"
	"rmq/internal/server/sharedkey"
	"rmq/internal/wire/codec"
)

// NodeConfig has the keys for authentication between brokers and name servers, and for access while there are no users.
type NodeConfig struct {
	// NodeCredentials authenticate a node to the others: {"accessKey":…,"secretKey":…}.
	NodeCredentials string `prop:"innerClientAuthenticationCredentials,secret"`
	// FormerNode has credentials that are also accepted, during a change of credentials. "none" accepts all nodes.
	FormerNode string `prop:"formerNodeCredentials,secret"`
	// AnonymousAdminFrom are the hosts, beside this one, that may change something without a user.
	AnonymousAdminFrom []string `prop:"anonymousAdminFrom,live"`
	// AnonymousClientsFrom are the networks, beside private ones, that are served without a user or the node secret.
	AnonymousClientsFrom []string `prop:"anonymousClientsFrom,live"`

	// Advertises is a host name that offers the server to every network while it resolves to a public address.
	Advertises string
}

// ReviewNodes checks the rules that the tags cannot express.
func (c *NodeConfig) ReviewNodes(r *config.Review) {
	n, err := c.node()
	incomplete := c.NodeCredentials != "" && (n.AccessKey == "" || n.SecretKey == "")
	if err != nil || incomplete {
		r.Refuse("innerClientAuthenticationCredentials",
			`use {"accessKey":"NAME","secretKey":"PASSWORD"}, the same at all nodes`)
	}
	if _, err := c.Keys(); err != nil {
		r.Refuse("formerNodeCredentials", `use {"accessKey":"NAME","secretKey":"PASSWORD"}, or none`)
	}
	if _, err := ParseNetworks(c.AnonymousAdminFrom); err != nil {
		r.Refuse("anonymousAdminFrom", err.Error())
	}
}

// Node returns the credentials that all nodes share. An empty access key means that there are none.
func (c *NodeConfig) Node() auth.Credentials {
	n, _ := c.node() // it was reviewed
	return n
}

// Keys returns the keys with which this node proves that it belongs to the others; nil if there are no credentials.
func (c *NodeConfig) Keys() (*sharedkey.Ring, error) {
	n := c.Node()
	if n.AccessKey == "" {
		return nil, nil
	}
	ring := &sharedkey.Ring{
		Keys: []sharedkey.Key{{Name: n.AccessKey, Secret: n.SecretKey}},
		Open: c.FormerNode == "none",
	}
	if c.FormerNode == "" || ring.Open {
		return ring, nil
	}
	former, err := sharedkey.Parse(c.FormerNode)
	ring.Keys = append(ring.Keys, former)
	return ring, err
}

// node decodes NodeCredentials. The result is empty if the key is not set.
func (c *NodeConfig) node() (n auth.Credentials, err error) {
	if c.NodeCredentials != "" {
		err = json.Unmarshal([]byte(c.NodeCredentials), &n)
	}
	return n, err
}

// CheckNode returns nil if a request that only nodes send comes from a node, or if no credentials are required. nonce
// is the connection's answer to GET_NONCE. Apache's nodes do not request one, so an eavesdropper could replay their
// requests.
func (c *NodeConfig) CheckNode(req *codec.Command, nonce string) *Refusal {
	keys, _ := c.Keys() // they were reviewed
	if !keys.Requires() {
		return nil
	}

	err := sharedkey.ErrUnknown
	name, signed := req.Get(fieldAccessKey)
	if !signed {
		err = sharedkey.ErrNone
	}
	if secrets := keys.Secrets(string(name)); len(secrets) > 0 {
		sent, bound := req.Get(fieldNonce)
		nonceOK := !bound || string(sent) == nonce
		if newSigner(secrets...).verify(req) && nonceOK {
			return nil
		}
		err = sharedkey.ErrForged
	}
	text := err.Error() + ": " + sharedkey.Fix
	return &Refusal{
		Remark: "access denied: only brokers send this request, and " + text,
		Why:    text,
	}
}

// FromNode reports whether a request is signed with the credentials of the nodes. Without credentials none is.
func (c *NodeConfig) FromNode(req *codec.Command) bool {
	keys, _ := c.Keys() // they were reviewed
	secrets := keys.Secrets(req.GetString(fieldAccessKey))
	return len(secrets) > 0 && newSigner(secrets...).verify(req)
}

// Listening describes for people which ports are reachable from where, and what protects them. users is set if clients
// need a user. A name server has no ports for nodes: brokers register at its port for clients.
func (c *NodeConfig) Listening(address string, users bool, clients, nodes []int) string {
	list := func(ports []int) string {
		text := strings.ReplaceAll(fmt.Sprint(ports), " ", ", ")
		return strings.Trim(text, "[]")
	}
	if at, err := netip.ParseAddr(address); err == nil && at.IsLoopback() {
		all := append(clients, nodes...)
		return fmt.Sprintf("Listening on %s, for this host only: %s", address, list(all))
	}

	address = cmp.Or(address, "all addresses")
	text := fmt.Sprintf("Listening on %s: %s", address, list(clients))
	switch {
	case users:
		text += " for users only"
	case len(c.AnonymousAdminFrom) > 0:
		text += " for " + c.audience() + ", changes from this host and " + strings.Join(c.AnonymousAdminFrom, ", ")
	default:
		text += " for " + c.audience() + ", changes from this host only"
	}

	// Without credentials, a broker that requires users trusts no other broker: see AccessConfig.Keys.
	switch {
	case len(nodes) == 0 && c.NodeCredentials == "":
		text += "; any of them may register a broker (innerClientAuthenticationCredentials is not set)"
	case len(nodes) == 0:
		text += "; only brokers with the same credentials register"
	case c.NodeCredentials == "" && users:
		text += fmt.Sprintf("; %s for no other broker (innerClientAuthenticationCredentials is not set)",
			list(nodes))
	case c.NodeCredentials == "":
		text += fmt.Sprintf("; %s for any of them that calls itself a broker, until there are users "+
			"(innerClientAuthenticationCredentials is not set)", list(nodes))
	default:
		text += fmt.Sprintf("; %s for brokers with the same credentials", list(nodes))
	}
	return text
}
