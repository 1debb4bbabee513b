package clients

import (
	"maps"
	"net/netip"
	"sync"
)

// GroupUser is a user who consumes in a group, with the addresses by which policies judge it.
type GroupUser struct {
	Name          string
	From, Claimed netip.Addr
}

// lastUsers has the user of the latest heartbeat in each group. A member that loses its rights is removed, and nothing
// else then shows why the group has stopped.
type lastUsers struct {
	mu      sync.Mutex
	byGroup map[string]GroupUser
	pruneAt int // the size at which deleted groups are dropped
}

func (svc *Service) userOf(ch *ClientChannel) GroupUser {
	from, claimed := svc.addresses(ch)
	return GroupUser{ch.User, from, claimed}
}

func (svc *Service) noteUser(ch *ClientChannel, group string) {
	if ch.User == "" {
		return
	}
	l := &svc.lastUsers
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byGroup == nil {
		l.byGroup = map[string]GroupUser{}
	}
	l.byGroup[group] = svc.userOf(ch)
	if len(l.byGroup) > l.pruneAt {
		maps.DeleteFunc(l.byGroup, func(g string, _ GroupUser) bool { return svc.meta.Groups.Get(g) == nil })
		l.pruneAt = 2 * len(l.byGroup)
	}
}

// UsersOf returns the users of a group's members. Without members it returns that of the last one since the start.
func (svc *Service) UsersOf(group string) map[GroupUser]bool {
	all := map[GroupUser]bool{}
	for _, ch := range svc.Consumers.Members(group) {
		if ch.User != "" {
			all[svc.userOf(ch)] = true
		}
	}
	svc.lastUsers.mu.Lock()
	defer svc.lastUsers.mu.Unlock()
	if last, ok := svc.lastUsers.byGroup[group]; ok && len(all) == 0 {
		all[last] = true
	}
	return all
}
