package acl

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/server/sharedkey"
	"rmq/internal/wire/codec"
)

// AccessConfig has the keys of access control (org.apache.rocketmq.auth.config.AuthConfig). Brokers and name servers
// embed it in their own Config and call [AccessConfig.ReviewAuth].
type AccessConfig struct {
	NodeConfig
	Authentication bool `prop:"authenticationEnabled,important,live"`
	Authorization  bool `prop:"authorizationEnabled,important,live"`
	// FirstUser is created at a start without a super user: {"username":…,"password":…}.
	FirstUser string `prop:"initAuthenticationUser,secret"`
	// Unsigned lists the request codes that strangers may send, separated by commas.
	Unsigned string `prop:"authenticationWhitelist,live"`
	// Unchecked lists the request codes that every user may send.
	Unchecked string `prop:"authorizationWhitelist,live"`
}

// Guards reports whether a configuration key, as it was written, is about access control or TLS. A node refuses to
// start if such a key is misspelt, because it would be unprotected.
func Guards(key string) bool {
	key = strings.ToLower(key)
	if strings.HasPrefix(key, "tls.") || strings.HasPrefix(key, "auth") {
		return true
	}
	others := []string{"usetls", "initauthenticationuser", "innerclientauthenticationcredentials"}
	return slices.Contains(others, key)
}

// ReviewAuth checks the rules that the tags cannot express.
func (c *AccessConfig) ReviewAuth(r *config.Review) {
	if c.Authorization && !c.Authentication {
		r.Refuse("authorizationEnabled", "rights are those of a user: set authenticationEnabled=true too")
	}
	u, err := c.firstUser()
	incomplete := c.FirstUser != "" && (u.Username == "" || u.Password == "")
	if err != nil || incomplete {
		r.Refuse("initAuthenticationUser", `use {"username":"NAME","password":"PASSWORD"}`)
	}
	c.ReviewNodes(r)
	if c.Authentication && c.FormerNode == "none" {
		r.Note("formerNodeCredentials",
			"any host can still register a broker or copy the messages: remove this key once all nodes have the secret")
	}

	whitelists := map[string]string{
		"authenticationWhitelist": c.Unsigned,
		"authorizationWhitelist":  c.Unchecked,
	}
	for key, list := range whitelists {
		if _, err := codes(list); err != nil {
			r.Refuse(key, err.Error())
		}
	}
}

// Keys is [NodeConfig.Keys], except where users are required and no credentials are set. Then the ring is empty and
// trusts no node, because any other host could copy the log, and the users with their passwords.
func (c *AccessConfig) Keys() (*sharedkey.Ring, error) {
	ring, err := c.NodeConfig.Keys()
	if ring == nil && c.Authentication {
		ring = &sharedkey.Ring{}
	}
	return ring, err
}

// CheckStart returns nil if a running server may switch access control on. old is its previous configuration, and t has
// its users.
func (c *AccessConfig) CheckStart(old *AccessConfig, t *Table) error {
	switch {
	case !c.Authentication || old.Authentication:
		return nil
	case !t.HasSuper():
		return errors.New("nothing is changed: " +
			"with authenticationEnabled=true and no super user nobody could make one: " +
			"mqadmin createUser -t Super first")
	case c.NodeCredentials == "":
		return errors.New("nothing is changed: " +
			"without innerClientAuthenticationCredentials other hosts could still copy the log, " +
			"and the users with their passwords: " +
			"set it and authenticationEnabled=true in the configuration, and start this server again")
	}
	return nil
}

// firstUser decodes FirstUser as an enabled super user. The name is empty if the key is not set.
func (c *AccessConfig) firstUser() (u codec.UserInfo, err error) {
	if c.FirstUser != "" {
		err = json.Unmarshal([]byte(c.FirstUser), &u)
	}
	u.UserType = codec.UserSuper
	u.UserStatus = codec.UserEnabled
	return u, err
}

// codes reads request codes, as numbers or by their names.
func codes(list string) ([]codec.RequestCode, error) {
	var all []codec.RequestCode
	for text := range strings.SplitSeq(list, ",") {
		text = strings.TrimSpace(text)
		if text == "" {
			continue
		}
		n, err := strconv.Atoi(text)
		known := codec.RequestCodes()
		i := slices.IndexFunc(known, func(c codec.RequestCode) bool {
			byNumber := err == nil && int(c) == n
			return byNumber || c.String() == text
		})
		if i < 0 {
			return nil, fmt.Errorf("%q is no request code: use numbers such as 105, with commas between them", text)
		}
		all = append(all, known[i])
	}
	return all, nil
}

// WithFirstUser makes the configured user a super user if t has none, and otherwise returns t. This includes a user who
// was disabled or demoted: anyone who can write the configuration of a node may do everything there.
func (c *AccessConfig) WithFirstUser(t *Table) *Table {
	u, err := c.firstUser()
	if err != nil || u.Username == "" || t.HasSuper() {
		return t
	}
	put := t.CreateUser
	if _, there := t.User(u.Username); there {
		put = t.UpdateUser
	}
	next, err := put(u)
	if err != nil {
		return t // refused by the review
	}
	return next
}

// Protection describes for people what callers of a node's ports need: TLS, and a user of t. tlsMode is the value of
// tls.server.mode.
func (c *AccessConfig) Protection(tlsMode string, t *Table) string {
	modes := map[string]string{
		"disabled":   "No TLS; ",
		"permissive": "TLS possible; ",
		"enforcing":  "TLS required; ",
	}
	text := modes[tlsMode]
	if !c.Authentication {
		return text + "no users: anyone who is served may send and read"
	}
	text += fmt.Sprintf("users required, %d super user", t.supers())
	if t.supers() != 1 {
		text += "s"
	}
	if !c.Authorization {
		text += "; every user may send and read everything"
	}
	return text
}

// Messages that a node logs about its super users when it starts.
const (
	MadeFirst = "made the super user of initAuthenticationUser, as there was none: " +
		"take that key out of the configuration, it has the password in it"
	NoSuper = "authenticationEnabled=true and no super user: nobody can make users here; " +
		"set initAuthenticationUser and start again"
)

// Rules returns the checks that the configuration demands for a node of that cluster; nil if there are none.
func (c *AccessConfig) Rules(cluster string, t *Table) *Rules {
	if !c.Authentication {
		return nil
	}
	r := &Rules{
		Authorize: c.Authorization,
		Cluster:   cluster,
		Table:     t,
	}
	r.Nodes, _ = c.Keys()
	r.Unsigned, _ = codes(c.Unsigned) // both were reviewed
	r.Unchecked, _ = codes(c.Unchecked)
	return r
}
