// Package quota limits the messages and bytes a second of topics, consumer groups and users.
//
// A quota delays before it rejects, because the official clients turn a rejection into an exception or a busy loop. A send is
// stored at once, and its response waits. A pull or pop waits in a line, as a long poll does.
//
//	limits   the attributes that set a quota
//	book     a token bucket for each quota, and the timer that ends waits
//	send     charging sends; delayed responses
//	receive  reservations of pulls and pops; their line
package quota

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/base/config"
)

// Kind names the action that a quota limits, and its owner.
type Kind uint8

// The kinds.
const (
	TopicSend Kind = iota
	GroupReceive
	UserSend
	UserReceive
)

// prefix begins the attributes of all quotas.
const prefix = "quota."

var kinds = [...]struct{ owner, action, messages, bytes string }{
	TopicSend:    {"topic", "send", prefix + "send.messages", prefix + "send.bytes"},
	GroupReceive: {"consumer group", "receive", prefix + "receive.messages", prefix + "receive.bytes"},
	UserSend:     {"user", "send", prefix + "send.messages", prefix + "send.bytes"},
	UserReceive:  {"user", "receive", prefix + "receive.messages", prefix + "receive.bytes"},
}

// Owner returns "topic", "consumer group" or "user".
func (k Kind) Owner() string { return kinds[k].owner }

// Action returns "send" or "receive".
func (k Kind) Action() string { return kinds[k].action }

// Keys returns the attributes that set quotas of these kinds.
func Keys(of ...Kind) (keys []string) {
	for _, k := range of {
		keys = append(keys, kinds[k].messages, kinds[k].bytes)
	}
	return keys
}

// Amount is messages and their bytes. As a rate it counts a second, and 0 is no limit.
type Amount struct{ Messages, Bytes int64 }

// Rates returns the quota that attributes set. A value that [Check] rejects sets none.
func (k Kind) Rates(attributes map[string]string) Amount {
	if len(attributes) == 0 {
		return Amount{}
	}
	return Amount{
		Messages: parse(attributes[kinds[k].messages], false),
		Bytes:    parse(attributes[kinds[k].bytes], true),
	}
}

// parse returns 0 unless value is a rate.
func parse(value string, bytes bool) int64 {
	if value == "" {
		return 0
	}
	n, err := strconv.ParseInt(value, 10, 64)
	if bytes && err != nil {
		n, err = config.ParseSize(value)
	}
	if err != nil {
		return 0
	}
	return max(n, 0)
}

// IsKey reports whether an attribute is meant as a quota, however it is spelt.
func IsKey(key string) bool {
	return strings.HasPrefix(strings.ToLower(key), prefix) || config.Nearest(key, Keys(UserSend, UserReceive)) != ""
}

// Check rejects an attribute that sets no quota of these kinds. The caller names the key.
func Check(key, value string, of ...Kind) error {
	keys := Keys(of...)
	bytes := strings.HasSuffix(key, ".bytes")
	switch {
	case !slices.Contains(keys, key):
		return fmt.Errorf("a %s has no such quota: use %s", of[0].Owner(), strings.Join(keys, " or "))
	case parse(value, bytes) > 0:
		return nil
	case bytes:
		return fmt.Errorf("%.40q is not a rate: use bytes a second from 1, such as 10MiB, or -%s for no limit", value, key)
	}
	return fmt.Errorf("%.40q is not a rate: use a whole number of messages a second from 1, or -%s for no limit", value, key)
}

// Account names one quota. Without a name it is none.
type Account struct {
	Kind Kind
	Name string
}

// Accounts are the quotas that a request counts towards: that of its topic or consumer group, and that of its user.
type Accounts [2]Account

// None reports whether no quota applies.
func (a *Accounts) None() bool { return a[0].Name == "" && a[1].Name == "" }
