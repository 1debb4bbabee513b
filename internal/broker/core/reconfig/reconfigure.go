package reconfig

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"rmq/internal/base/config"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/register"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/tables"
	"rmq/internal/disk/bakfile"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Options say where changes at run time are kept, and who is told of them. See [broker.Options].
type Options struct {
	ConfigFile   string
	KeepChanges  bool
	Reconfigured func(c *conf.Config)
}

// Service changes the configuration at run time, on this node and on all nodes that may replace it.
type Service struct {
	feature.Base
	*env.Env
	lead     *lead.Lead
	store    *msgstore.Store
	mux      *rpc.Mux
	tables   *tables.Log
	meta     *metadata.Service
	register *register.Service
	changes  Options

	configuring   sync.Mutex // one change of settings at a time; held over the I/O
	configVersion atomic.Pointer[protocol.DataVersion]
	shared        groupConfig
	ledSince      atomic.Int64 // when this node last took up or gave up the lead, ms
	admission     admission
}

// New makes the feature and registers its table.
func New(
	e *env.Env,
	l *lead.Lead,
	store *msgstore.Store,
	mux *rpc.Mux,
	log *tables.Log,
	meta *metadata.Service,
	registry *register.Service,
	o Options,
) *Service {
	svc := &Service{
		Env:       e,
		lead:      l,
		store:     store,
		mux:       mux,
		tables:    log,
		meta:      meta,
		register:  registry,
		changes:   o,
		admission: admission{kick: make(chan struct{}, 1), required: map[string]string{}},
	}
	svc.tables.Register(tables.Spec{
		Name:      sharedConfigName,
		Queue:     7,
		Apply:     func(text []byte, _ bool) error { return svc.adoptSharedConfig(text) },
		Confirmed: true,
		OwnFile:   true, // see noteShared
	})
	return svc
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestGetBrokerConfig, acl.Cluster(acl.Get), rpc.Handle(svc.brokerConfig))
	admin(codec.RequestUpdateBrokerConfig, acl.Cluster(acl.Update), rpc.Handle(svc.updateBrokerConfig))
}

// Restore puts the changes of earlier processes in force. It is called before any feature loads.
func (svc *Service) Restore() {
	svc.configVersion.Store(&protocol.DataVersion{Timestamp: svc.Clock().UnixMilli()})
	svc.loadSharedConfig()
	svc.watchKept()
}

// Serve implements [feature.Feature].
func (svc *Service) Serve(g *run.Group) {
	g.Go("compare configurations", svc.watchConfig)
}

// putInForce applies changes that were made at run time, and writes them to the file. If the file cannot be written,
// they still take effect, and remark explains what happens at the next start. The caller holds configuring.
func (svc *Service) putInForce(
	by string,
	next *conf.Settings,
	changes []config.Change,
) (remark string, err error) {
	old := svc.Settings.Load()
	err = svc.reconfigure(by, next, changes)
	if svc.Settings.Load() != next {
		// The change was refused, and must not take effect at the next start either. Other errors come after it is in
		// force, so it is saved in spite of them.
		return "", err
	}

	unsaved := svc.saveConfig(changes)
	svc.cover(old, changes, unsaved == nil)

	own := func(c config.Change) bool {
		return sharedKeys()[c.Key] == ""
	}
	kept := false
	if svc.changes.KeepChanges {
		mine := changes
		if next.Get().FailsOver() { // the group keeps the others
			mine = slices.DeleteFunc(slices.Clone(changes), func(c config.Change) bool {
				return !own(c)
			})
		}
		keepErr := svc.keepChanges(old, mine, unsaved == nil)
		kept = keepErr == nil && len(mine) > 0
		if keepErr != nil {
			unsaved = errors.Join(unsaved, keepErr)
		}
	}

	switch {
	case unsaved == nil:
		return "", err
	case kept:
		return "kept in " + keptFile(next.Get()) + ": " + unsaved.Error(), err
	case next.Get().FailsOver() && !slices.ContainsFunc(changes, own):
		return svc.groupName() + " keeps the change, the configuration of this member does not: " + unsaved.Error(), err
	}
	return "changed until the broker stops: " + unsaved.Error(), err
}

// saveConfig writes changes into the file that the broker started from.
func (svc *Service) saveConfig(changes []config.Change) error {
	if svc.changes.ConfigFile == "" {
		return errors.New("it was started without a file")
	}

	acceptAny := func([]byte) error { return nil }
	l, err := bakfile.Load(svc.FS, svc.changes.ConfigFile, acceptAny)
	if err == nil {
		var text []byte
		if text, err = config.Rewrite(l.Text, changes); err == nil {
			err = bakfile.Save(svc.FS, svc.changes.ConfigFile, text)
		}
	}
	if err != nil {
		return fmt.Errorf("%s cannot be changed: %w", svc.changes.ConfigFile, err)
	}
	return nil
}

// reconfigure puts changed settings in force. The caller holds configuring.
func (svc *Service) reconfigure(by string, next *conf.Settings, changes []config.Change) error {
	old := svc.Conf()
	c := next.Get()
	// These two steps can refuse the change, so they come before it is stored.
	if err := c.CheckStart(&old.AccessConfig, svc.meta.Users.Table()); err != nil {
		return err
	}
	if err := svc.store.Tune(c.EngineOptions()); err != nil {
		return fmt.Errorf("nothing is changed: %w", err)
	}

	svc.Settings.Store(next)
	version := svc.configVersion.Load().Next(svc.lead.Epoch(), svc.Clock().UnixMilli())
	svc.configVersion.Store(&version)
	for _, change := range changes {
		change = change.Shown()
		svc.Log.Info("audit", "config", change.Key, "old", change.Old, "new", change.New, "peer", by)
	}

	// Most code reads the settings at each use. The parts below keep a copy, or must act on a change.
	if pair := svc.lead.Can.Timeouts; pair != nil {
		pair.SetSlaveTimeout(c.SlaveTimeout)
	}
	if pair := svc.lead.Can.Pair; pair != nil && old.ControllerMode != c.ControllerMode {
		pair.SetFailover(c.ControllerMode)
		svc.register.Registrar.Reregister()
	}
	svc.mux.SizeExecutors(c)
	svc.Admit() // first, so that a node which must not open never does
	svc.meta.Users.Reconfigure()
	if svc.mux.Server != nil { // else it starts with them
		svc.mux.Server.Limit(remoting.ClientLimits{Conns: c.MaxConns, Requests: c.MaxRequests})
	}
	if svc.changes.Reconfigured != nil {
		svc.changes.Reconfigured(c)
	}
	if !slices.Equal(old.NamesrvAddr, c.NamesrvAddr) {
		svc.register.Registrar.Resolve()
	}
	servesOthers := old.Authentication != c.Authentication || !slices.Equal(old.Served(), c.Served())
	if old.WriteForwarding != c.WriteForwarding || old.RegisterPeriod != c.RegisterPeriod || old.ExternalAddress != c.ExternalAddress ||
		servesOthers {
		svc.register.Registrar.Reregister()
	}

	ctx, cancel := metadata.CreateContext()
	defer cancel()
	switchedOn := c.AutoCreateTopic && !old.AutoCreateTopic
	if switchedOn && svc.lead.Leads() {
		queues := int32(c.DefaultTopicQueueNums)
		_, err := svc.meta.Topics.CreateInternal(ctx, names.TopicAutoCreate, queues, names.PermTemplate, false, 0)
		if err != nil {
			return err
		}
	}
	if old.BrokerPermission == c.BrokerPermission {
		return nil
	}
	return svc.meta.Topics.BumpVersion(ctx) // all topics are registered with another permission
}

// Reload applies the live keys of next, the configuration as it was read again.
func (svc *Service) Reload(next *conf.Settings) error {
	defer run.Wake(svc.admission.kick)
	changes, err := svc.reload(next)
	if err != nil || !svc.lead.Leads() {
		return err
	}
	var access []config.Setting
	for _, c := range changes {
		if slices.Contains(accessKeys, c.Key) {
			access = append(access, config.Setting{Key: c.Key})
		}
	}
	if remark, complete := svc.share(access, false); !complete {
		svc.Log.Warn("configuration", "notice", remark)
	}
	return nil
}

// reload is Reload for this node alone.
func (svc *Service) reload(next *conf.Settings) ([]config.Change, error) {
	svc.configuring.Lock()
	defer svc.configuring.Unlock()

	now, changes, waiting, err := svc.Settings.Load().Reload(svc.WithShared(next))
	if err != nil {
		return nil, err
	}
	for _, c := range waiting {
		c = c.Shown()
		svc.Log.Warn("a changed key waits for the next start",
			"key", c.Key, "in force", c.Old, "configured", c.New)
	}
	if len(changes) == 0 {
		return nil, nil
	}
	if svc.lead.Leads() {
		for _, c := range changes {
			svc.admission.require(c.Key, "false", "") // the operator has spoken at the leader
		}
	}
	return changes, svc.reconfigure("reload", now, changes)
}
