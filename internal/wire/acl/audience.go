package acl

import (
	"slices"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/server/reach"
)

// ReviewAudience checks anonymousClientsFrom. Its default is everyone if the user has written a key that offers the server to others.
func (c *NodeConfig) ReviewAudience(r *config.Review, offered bool) {
	if offered && !r.Set(reach.Key) {
		c.AnonymousClientsFrom = []string{reach.Everyone}
	}
	if _, err := ParseNetworks(withoutWords(c.AnonymousClientsFrom)); err != nil {
		r.Refuse(reach.Key, err.Error())
	}
}

func withoutWords(list []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return s == reach.Local || s == reach.Private })
}

// Served returns the networks that the keys admit, in the form of anonymousClientsFrom. It is never empty.
func (c *NodeConfig) Served() []string {
	if c.Advertises != "" && reach.IsPublic(c.Advertises) {
		return []string{reach.Everyone}
	}
	if all := slices.Concat(c.AnonymousClientsFrom, c.AnonymousAdminFrom); len(all) > 0 {
		return all
	}
	return []string{reach.Private}
}

// Reach returns the policy of Served.
func (c *NodeConfig) Reach() *reach.Policy {
	served := c.Served()
	networks, _ := ParseNetworks(withoutWords(served)) // they were reviewed
	return &reach.Policy{NoPrivate: slices.Contains(served, reach.Local), Networks: networks}
}

// audience describes Served for people.
func (c *NodeConfig) audience() string {
	served := c.Served()
	first := "private networks"
	switch {
	case slices.Contains(served, reach.Everyone):
		return "everybody"
	case slices.Contains(served, reach.Local):
		first = "this host"
	}
	return strings.Join(append([]string{first}, withoutWords(c.AnonymousClientsFrom)...), ", ") + " (" + reach.Key + " admits more)"
}
