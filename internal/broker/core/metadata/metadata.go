package metadata

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/broker/core/tables"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Service has the metadata that administrators change: topics, consumer groups, users, and deleted topics.
type Service struct {
	feature.Base
	*env.Env
	lead   *lead.Lead
	store  *msgstore.Store
	tables *tables.Log

	Quotas quota.Book

	// Set by Load.
	Topics    *TopicConfigManager
	Groups    *SubscriptionGroupManager
	Users     *UserManager
	Deletions *deletions

	// Set by the features above this one, when they are made.
	OnAdopted func(added []*protocol.TopicConfig) // another node has changed topics
	OnEmptied func(topics []string)               // the queues of deleted topics have lost their messages
	OnGone    func(gone map[string]bool)          // a crash has interrupted the deletion of topics

	Wiped atomic.Bool // wipeWritePerm applies, until this process ends or another node leads
}

// New makes the feature and registers its tables.
func New(e *env.Env, l *lead.Lead, store *msgstore.Store, log *tables.Log) *Service {
	svc := &Service{Env: e, lead: l, store: store, tables: log}
	svc.Quotas.Rates = svc.ratesOf
	log.Register(tables.Spec{
		Name:      TopicsName,
		Queue:     0,
		Apply:     svc.applyTopics,
		Saver:     func() *tables.Saver { return &svc.Topics.Saver },
		Confirmed: true,
		Joined:    true,
	})
	log.Register(tables.Spec{
		Name:      GroupsName,
		Queue:     1,
		Apply:     svc.applyGroups,
		Saver:     func() *tables.Saver { return &svc.Groups.Saver },
		Confirmed: true,
		Joined:    true,
	})
	log.Register(tables.Spec{
		Name:      names.UsersName,
		Queue:     6,
		Apply:     func(text []byte, _ bool) error { return svc.Users.Adopt(text) },
		Saver:     func() *tables.Saver { return &svc.Users.saver },
		Confirmed: true,
		Secret:    true,
	})
	log.Register(tables.Spec{
		Name:      DeletionsName,
		Queue:     11,
		Apply:     func(text []byte, whole bool) error { return svc.Deletions.takeIn(text, whole) },
		Saver:     func() *tables.Saver { return &svc.Deletions.Saver },
		Reset:     func() { _ = svc.Deletions.takeIn([]byte("{}"), true) }, // that text has no damage
		Confirmed: true,
		LogOnly:   true,
		Backed:    func() bool { return e.Conf().Tiered() }, // deleted messages stay in the bucket for longer than in the log
		Progress:  true,                                     // a file that is ahead of the log deletes nothing
		Eager:     true,
	})
	return svc
}

func (svc *Service) applyTopics(text []byte, whole bool) (err error) {
	var changed bool
	var added []*protocol.TopicConfig
	if whole {
		changed, err = svc.Topics.Adopt(text)
	} else {
		changed, added, err = svc.Topics.mergeChange(text)
	}
	if changed {
		svc.OnAdopted(added)
	}
	return err
}

func (svc *Service) applyGroups(text []byte, whole bool) error {
	if whole {
		return svc.Groups.Adopt(text)
	}
	return svc.Groups.mergeChange(text)
}

// Options connects a manager to this broker.
func (svc *Service) Options() *ManagerOptions {
	o := Alone(&svc.Settings, svc.tables, svc.Clock)
	o.Memory = svc.Memory
	o.StateVersion = svc.lead.Epoch
	o.Leads = svc.lead.Leads
	o.Logger = svc.Log
	return o
}

// Load reads the tables, and completes them with the topics and groups that a broker always has.
func (svc *Service) Load() error {
	o := svc.Options()
	if err := svc.LoadManagers(o); err != nil {
		return err
	}
	return svc.loadDeletions(o)
}

// LoadManagers reads the tables that need no store.
func (svc *Service) LoadManagers(o *ManagerOptions) error {
	svc.Topics = NewTopicConfigManager(o)
	svc.Groups = newSubscriptionGroupManager(o)
	svc.Users = newUserManager(o)
	return errors.Join(svc.Topics.load(), svc.Groups.load(), svc.Users.load())
}

// Lead gives the topics a new epoch, by which name servers recognise the newer leader.
func (svc *Service) Lead(t *lead.Term) {
	svc.Users.lead()
	svc.Deletions.takeOver()
	if t.Mode.Replicated() {
		svc.Topics.renew()
	}
}

// ManagerOptions connect the managers to the broker.
type ManagerOptions struct {
	Settings     *atomic.Pointer[conf.Settings] // the current settings
	Meta         tables.MetaLog
	Clock        func() time.Time
	StateVersion func() int64 // the epoch that data versions carry
	Leads        func() bool  // whether this node, not another, changes the tables
	Logger       *slog.Logger
	Memory       *memory.Budget // nil: there is always enough
}

// Alone returns the options of a silent manager that always leads.
func Alone(settings *atomic.Pointer[conf.Settings], meta tables.MetaLog, clock func() time.Time) *ManagerOptions {
	return &ManagerOptions{
		Settings:     settings,
		Meta:         meta,
		Clock:        clock,
		StateVersion: func() int64 { return 0 },
		Leads:        func() bool { return true },
		Logger:       slog.New(slog.DiscardHandler),
	}
}

// Conf returns the current configuration.
func (o *ManagerOptions) Conf() *conf.Config {
	return o.Settings.Load().Get()
}

// Count implements [feature.Feature].
func (svc *Service) Count(b *memory.Bill) {
	svc.Topics.count(b)
	svc.Groups.count(b)
}

// Lookup calls f with the message at a position that a client has given. It hides the broker's tables, expired messages
// and those of deleted topics from clients. The record has memory from a quota, so f must not read the log.
func (svc *Service) Lookup(pos int64, f func(m *message.Record) error) error {
	r, err := svc.store.Backend.Lookup(pos)
	defer r.Release()
	var m message.Record
	if err == nil {
		err = msgstore.Parse(r, &m)
	}
	switch {
	case err != nil:
		return err
	case string(m.Topic) == tablelog.Topic:
		return engine.ErrNotFound
	case svc.Deletions.Covers(&m):
		return ErrDeleted
	case svc.Expired(&m):
		return fmt.Errorf("the message is older than the reserve.time of its topic: %w", engine.ErrNotFound)
	}
	return f(&m)
}

// Head is Lookup for the message without its body.
func (svc *Service) Head(pos int64) (head *message.Record, err error) {
	err = svc.Lookup(pos, func(m *message.Record) error {
		head = msgstore.Head(m)
		return nil
	})
	return head, err
}

// ErrDeleted is the result of a lookup of a message whose topic was deleted.
var ErrDeleted = fmt.Errorf("the message was deleted with its topic: %w", engine.ErrNotFound)

// Barred returns a refusal if a group may not read a topic now. A request that was held calls it, because an
// administrator may have stopped the group since the request came.
func (svc *Service) Barred(group, topic string) *reject.Error {
	g := svc.Groups.Get(group)
	t := svc.Topics.Get(topic)
	switch {
	case g == nil && !svc.lead.Leads():
		// The request has created the group here, and the leader's table has replaced that since.
	case g == nil:
		return reject.New(protocol.ResponseSubscriptionGroupNotExist, "consumer group "+group+" has been deleted")
	case !g.ConsumeEnable, svc.Groups.Forbidden(group, topic), t != nil && t.Perm&protocol.PermRead == 0:
		return reject.New(protocol.ResponseNoPermission, "consumer group "+group+" may no longer read the topic "+topic)
	}
	return nil
}

// NoGroup returns the refusal of a request about a group that does not exist.
func NoGroup(group string) error {
	return reject.Errorf(protocol.ResponseSubscriptionGroupNotExist, "No group in this broker. group: %s", group)
}

// HomeOf returns the queue for a message that has waited: the one that it was sent to, unless the topic has fewer
// queues by now.
func (svc *Service) HomeOf(topic string, queue int32) int32 {
	c := svc.Topics.Get(topic)
	if c == nil || queue < c.ReadQueueNums {
		return queue
	}
	usable := min(c.ReadQueueNums, c.WriteQueueNums)
	return queue % max(usable, 1)
}

// createWait bounds how long the creation of a topic may take, registration included.
const createWait = 3 * time.Second

// CreateContext returns a context that ends after createWait.
func CreateContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), createWait)
}

// ApplyOrder applies the order configuration of a name server.
func (svc *Service) ApplyOrder(table map[string]string) {
	if svc.lead.Leads() {
		svc.Topics.ApplyOrder(table)
	}
}

// SystemLabel returns the value of is_system for a group in a topic.
func (svc *Service) SystemLabel(group, topic string) string {
	return strconv.FormatBool(svc.Topics.IsSystem(topic) || names.IsSystemGroup(group))
}

// UsersDigest implements ha.Options.Users.
func (svc *Service) UsersDigest(ctx context.Context) (string, error) {
	select {
	case <-svc.Loaded:
	default:
		select {
		case <-svc.Loaded:
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	return svc.Users.Table().Digest(), nil
}

// NoMessageAt returns the response to a lookup that has failed with err, which may be nil.
func NoMessageAt(pos int64, err error) error {
	if errors.Is(err, engine.ErrRepairing) {
		return reject.Errorf(protocol.ResponseSystemError, "%s%d: %v", codec.RemarkNotReadable, pos, err)
	}
	return reject.Errorf(protocol.ResponseSystemError, "can not find message by the offset, %d", pos)
}
