package reconfig

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/names"
	"rmq/internal/server/health"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
)

// Replicas must agree on who may enter. The leader puts its switches of access control into the log, and the others
// follow. A node that is known to admit more than its leader serves no clients, and does not lead.

// switchKeys turn access control on.
var switchKeys = []string{"authenticationEnabled", "authorizationEnabled"}

// accessKeys are the keys that a master shares with its slaves.
var accessKeys = slices.Concat(switchKeys, []string{"authenticationWhitelist", "authorizationWhitelist"})

const (
	// startPatience is the time for which a replica that starts looks for its leader. Then it serves what it has, as it
	// would if the leader had failed after its start.
	startPatience = 5 * time.Second
	// hurriedPeriod replaces comparePeriod meanwhile.
	hurriedPeriod = 50 * time.Millisecond
)

// standing comes with the configuration that one node sends to another.
type standing struct {
	Users     string `ext:"rmqUsers"`    // their digest
	UsersEnd  int64  `ext:"rmqUsersEnd"` // the end of their queue in the log
	Suspended bool   `ext:"rmqSuspended"`

	ConfigApplied int64 `ext:"rmqConfigApplied"` // the queue offset up to which it has the group's changes
}

// admission tracks the access control of the other replicas.
type admission struct {
	kick chan struct{} // starts a comparison

	mu       sync.Mutex
	starts   time.Time         // set until the first comparison with a leader
	required map[string]string // the switches that are on elsewhere, and where
	heard    *standing         // of the leader, at the last comparison
	due      *standing         // of the leader, so long ago that this node should have its users
	fault    *health.Condition // why this node serves no clients; nil: it does
}

// Load implements [feature.Feature]. Without a node secret no replica can require users.
func (svc *Service) Load() error {
	if svc.Conf().NodeCredentials != "" && svc.tables.HasLeader() {
		svc.admission.starts = time.Now()
	}
	svc.Admit()
	return nil
}

// Lead implements [feature.Feature].
func (svc *Service) Lead(*lead.Term) {
	svc.ledSince.Store(svc.Clock().UnixMilli())
}

// RoleChanged implements [feature.Feature].
func (svc *Service) RoleChanged(lead.Role) {
	run.Wake(svc.admission.kick)
}

// Admit suspends or resumes the service of clients. It is called when role, users or settings may have changed.
func (svc *Service) Admit() {
	a := &svc.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	if svc.lead.Writes() {
		a.starts, a.heard, a.due = time.Time{}, nil, nil
		if !svc.lead.Mode().FailsOver() {
			clear(a.required) // the operator has made this node the master, and its settings count
		}
	}

	before := a.fault
	a.fault = svc.unfitLocked()
	if d := svc.lead.Can.Decliner; d != nil {
		d.DeclineLead(a.fault != nil || svc.Draining.Load())
	}
	if a.fault == nil {
		a.fault = svc.behindLocked()
	}

	if a.fault == nil {
		if before != nil && before.Kind != health.NotServing {
			svc.Log.Info("this node agrees with its replicas on who may enter, and serves clients again")
		}
		svc.meta.Suspend(nil)
		return
	}
	if a.fault.Kind != health.NotServing && (before == nil || before.Kind != a.fault.Kind) {
		svc.Log.Warn("this node serves no clients for now", "why", a.fault.String())
	}
	svc.meta.Suspend(errors.New(a.fault.String()))
}

// unfitLocked returns why this node would admit the wrong clients even as the leader, or nil.
func (svc *Service) unfitLocked() *health.Condition {
	a := &svc.admission
	if err := svc.tables.Unread(names.UsersName); err != nil && (svc.Conf().Authentication || len(a.required) > 0) {
		return new(health.UsersUnreadable.New("this node cannot read the users: %v", err))
	}
	for _, key := range switchKeys {
		if where := a.required[key]; where != "" && !svc.isOn(key) {
			c := health.AccessControlOff.New("access control is off at this member: %s is false here and true %s", key, where)
			return new(c.About(key).Do(fmt.Sprintf("set %s=true in its file, or run %s", key, svc.fixOf(&configDifference{key: key}))))
		}
	}
	return nil
}

// behindLocked returns why this follower may lack a change of its leader, or nil.
func (svc *Service) behindLocked() *health.Condition {
	a := &svc.admission
	if !a.starts.IsZero() {
		return new(health.NotServing.New("this node has just started, and asks its leader who may enter"))
	}
	if a.due == nil || !svc.Conf().Authentication {
		return nil
	}
	// The leader also writes the users when they have not changed, so the offset alone would accuse any slow replica.
	if applied, _ := svc.tables.Offsets(names.UsersName); applied >= a.due.UsersEnd || svc.usersDigest() == a.due.Users {
		a.due = nil
		return nil
	}
	return new(health.UsersBehind.New("this node lacks a change of users or policies that its leader has made"))
}

func (svc *Service) isOn(key string) bool {
	value, _ := svc.Settings.Load().Text(key)
	return value == "true"
}

func (svc *Service) usersDigest() string {
	return fmt.Sprintf("%.16x", sha256.Sum256(svc.meta.Users.Encode()))
}

func (svc *Service) standing() *standing {
	_, end := svc.tables.Offsets(names.UsersName)
	applied, _ := svc.tables.Offsets(sharedConfigName)
	return &standing{Users: svc.usersDigest(), UsersEnd: end, Suspended: svc.fault() != nil, ConfigApplied: applied}
}

func (svc *Service) fault() *health.Condition {
	svc.admission.mu.Lock()
	defer svc.admission.mu.Unlock()
	return svc.admission.fault
}

// Unfit returns why this node must not lead, or nil.
func (svc *Service) Unfit() error {
	svc.admission.mu.Lock()
	defer svc.admission.mu.Unlock()
	if c := svc.unfitLocked(); c != nil {
		return errors.New(c.String())
	}
	return nil
}

// MayMend reports whether this node has only a switch wrong, and a super user has signed req.
func (svc *Service) MayMend(req *codec.Command) bool {
	var strict acl.Guard
	strict.Set(&acl.Rules{Authorize: true, Table: svc.meta.Users.Table()})
	right := acl.Cluster(acl.Update)
	c := svc.fault()
	return c != nil && c.Kind == health.AccessControlOff && strict.Check(&acl.Session{}, &right, req, false) == nil && strict.Super(req)
}

// require records the value that a key has for the replicas. It ignores keys that are not switches.
func (a *admission) require(key, value, where string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if value == "true" && slices.Contains(switchKeys, key) {
		a.required[key] = where
	} else {
		delete(a.required, key)
	}
}

// period returns the time until the next comparison.
func (a *admission) period() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.starts.IsZero() {
		return hurriedPeriod
	}
	return comparePeriod
}

// hearLeader takes a follower's comparison. If the leader does not respond, its last response still counts.
func (svc *Service) hearLeader(others []replica) {
	a := &svc.admission
	var now *standing
	for _, leader := range others {
		if leader.keys == nil || leader.Suspended {
			continue
		}
		now = &leader.standing
		for _, key := range switchKeys {
			a.require(key, leader.keys[key], "at "+leader.name())
		}
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case now == nil:
		if time.Since(a.starts) > startPatience {
			a.starts = time.Time{}
		}
		return
	case !a.starts.IsZero(), a.due != nil:
		a.due = now
	default:
		a.due = a.heard // the newest change may be on its way
	}
	a.heard = now
	a.starts = time.Time{}
}

// followMaster turns on the switches that a slave must have, whatever its file says. A raft member keeps its file's
// value, since the files of all members together must be able to turn a switch off.
func (svc *Service) followMaster() {
	if svc.lead.Mode().FailsOver() || !svc.lead.Role().IsFollower() {
		return
	}
	svc.configuring.Lock()
	defer svc.configuring.Unlock()

	var missing []config.Setting
	svc.admission.mu.Lock()
	for key := range svc.admission.required {
		if !svc.isOn(key) {
			missing = append(missing, config.Setting{Key: key, Value: "true", From: OfGroup})
		}
	}
	svc.admission.mu.Unlock()
	if len(missing) == 0 {
		return
	}

	next, changes, _, err := svc.Settings.Load().Update(missing)
	if err == nil {
		_, err = svc.putInForce("the master", next, changes)
	}
	if err != nil && svc.shared.trouble.Due(err.Error()) {
		svc.Log.Warn("this slave cannot turn on its master's access control yet", "err", err)
	}
}

// hearMembers takes an elected leader's comparison. A switch goes off only if it is off at all members, so that one
// wrong file does not open the group.
func (svc *Service) hearMembers(others []replica) {
	if len(others) == 0 && svc.lead.Mode().HasSlaves() {
		return // a slave that has taken over does not list its former master, whose switches still count
	}
	for _, key := range switchKeys {
		if !slices.ContainsFunc(others, func(r replica) bool { return r.keys[key] != "false" }) {
			svc.admission.require(key, "false", "")
		}
	}
	_, end := svc.tables.Offsets(sharedConfigName)
	for _, d := range svc.Differences() {
		if turnedOn(others, &d, end) {
			svc.admission.require(d.key, d.there, "at "+d.node)
		}
	}
}

// turnedOn reports whether the member of d has its key on after the group's changes up to end. One that has still to
// read the change which turned it off must not suspend the leader.
func turnedOn(others []replica, d *configDifference, end int64) bool {
	return d.there == "true" && slices.ContainsFunc(others, func(r replica) bool {
		return r.name() == d.node && r.keys[d.key] == "true" && r.ConfigApplied >= end
	})
}

// agree acts on a comparison that this node has made in a role.
func (svc *Service) agree(ctx context.Context, role lead.Role, others []replica) {
	switch {
	case !role.IsLeader():
		svc.hearLeader(others)
		svc.followMaster()
	case svc.lead.Mode().FailsOver():
		svc.hearMembers(others)
	}
	svc.Admit()

	switch {
	case !role.IsLeader() || !svc.lead.Leads():
	case svc.Unfit() != nil:
		svc.handOver(ctx, others)
	case svc.lead.Writes():
		svc.publishSwitches(ctx)
	}
}

// handOver gives the lead to a member that serves clients, and checks them at least as strictly as any other.
func (svc *Service) handOver(ctx context.Context, others []replica) {
	ctx, cancel := context.WithTimeout(ctx, shareLimit)
	defer cancel()
	for _, r := range others {
		lacks := func(key string) bool {
			return r.keys[key] != "true" && slices.ContainsFunc(others, func(o replica) bool { return o.keys[key] == "true" })
		}
		if svc.lead.Can.Switcher == nil || r.Suspended || r.keys[switchKeys[0]] != "true" || slices.ContainsFunc(switchKeys, lacks) {
			continue
		}
		err := svc.lead.Can.Switcher.Transfer(ctx, r.id)
		svc.Log.Warn("this node does not know who may enter, and hands the lead over", "to", r.id, "err", err)
		if err == nil {
			return
		}
	}
}

// publishSwitches puts switches into the log that the leader has from its file.
func (svc *Service) publishSwitches(ctx context.Context) {
	svc.configuring.Lock()
	keys := slices.DeleteFunc(slices.Clone(switchKeys), func(key string) bool {
		return svc.isOn(key) == (svc.shared.logged[key].Value == "true")
	})
	svc.configuring.Unlock()
	if c := svc.Conf(); len(keys) == 0 || c.Authentication && c.NodeCredentials == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, shareLimit)
	defer cancel()
	svc.shareAsLeader(ctx, keys, nil) // the next comparison tries again
}
