package reconfig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Clients must see one configuration in a group. Any member may lead in a second, and must not then admit clients that
// the others refuse, or remove messages that the others keep. So a change of a shared key at run time changes the whole
// group, whichever member got the request. It goes to the members at once, and into the log of the group, where a
// member that was away finds it. A master does the same for its slaves, with the keys of access control alone
// unless they fail over automatically.

// ownKeys are the live keys that may differ between the members of a group: they depend on the machine and its disk, or
// set the time of a member's housekeeping. All other live keys are shared.
var ownKeys = conf.Names(`
	logLevel enableControllerMode drainTimeoutMillis
	sendMessageThreadPoolNums pullMessageThreadPoolNums endTransactionThreadPoolNums
	sendThreadPoolQueueCapacity pullThreadPoolQueueCapacity litePullThreadPoolQueueCapacity queryThreadPoolQueueCapacity
	clientManagerThreadPoolQueueCapacity consumerManagerThreadPoolQueueCapacity heartbeatThreadPoolQueueCapacity
	adminBrokerThreadPoolQueueCapacity endTransactionPoolQueueCapacity
	brokerFastFailureEnable waitTimeMillsInSendQueue waitTimeMillsInPullQueue waitTimeMillsInLitePullQueue waitTimeMillsInHeartbeatQueue
	waitTimeMillsInAdminBrokerQueue waitTimeMillsInTransactionQueue osPageCacheBusyTimeOutMills
	flushIntervalCommitLog flushCommitLogLeastPages flushCommitLogThoroughInterval flushConsumeQueueThoroughInterval
	flushConsumerOffsetInterval flushDelayOffsetInterval consumerOffsetUpdateVersionStep delayOffsetUpdateVersionStep
	diskMaxUsedSpaceRatio diskSpaceCleanForciblyRatio diskSpaceWarningLevelRatio
	deleteWhen cleanResourceInterval deleteCommitLogFilesInterval deleteFileBatchMax
	accessMessageInMemoryMaxRatio scrubEnable scrubBytesPerSecond
	externalAddress directClientsFrom
	namesrvAddr registerNameServerPeriod registerBrokerTimeoutMills forceRegister`)

// failoverKey decides whether a master and its slave share their keys, so it is not shared itself. They only compare it.
const failoverKey = "enableControllerMode"

// sharedKeys returns the keys that must be equal at all members. It maps each name and alias to the key's main name.
var sharedKeys = sync.OnceValue(func() map[string]string {
	all := map[string]string{}
	known := conf.KnownKeys()
	for _, k := range known {
		if k.Live && !slices.Contains(ownKeys, k.Name) {
			all[k.Name] = k.Name
		}
	}
	for _, k := range known {
		if all[k.Alias] != "" {
			all[k.Name] = k.Alias
		}
	}
	return all
})

// sharedConfigName is the document with the changes of shared keys.
const sharedConfigName = "sharedConfig"

const sharedConfigFormat = 1

// sharedConfig is sharedConfig.json, and without Covers the document in the log of the group.
type sharedConfig struct {
	FormatVersion int                     `json:"formatVersion"`
	Keys          map[string]sharedChange `json:"keys"`
	// Covers has the keys whose change is missing in the configuration of this member, because its file cannot be
	// written or a flag overrides it. Each key maps to its value in that configuration.
	Covers map[string]string `json:"covers,omitempty"`
}

// sharedChange is the last change of a key. A member makes each change once, so a later edit of its file takes effect.
type sharedChange struct {
	Value  string `json:"value"`
	Number int64  `json:"number"` // greater than that of every earlier change of the group
}

// groupConfig has the changes that the group has made, as far as this member has them.
type groupConfig struct {
	sharing sync.Mutex // one change goes to the group at a time; held while it does

	// Guarded by Service.configuring.
	made    sharedConfig            // the changes that are in force here
	number  int64                   // of the last change that this member tried to make
	waiting []byte                  // a document that could not be applied yet
	logged  map[string]sharedChange // the newest in the log
	trouble run.Seldom

	differences atomic.Pointer[[]configDifference]
}

// parseSharedConfig reads a document of encode. It refuses other format versions.
func parseSharedConfig(doc []byte) (c sharedConfig, err error) {
	err = json.Unmarshal(doc, &c)
	if err == nil && c.FormatVersion != sharedConfigFormat {
		err = fmt.Errorf("it has format %d, this program reads %d", c.FormatVersion, sharedConfigFormat)
	}
	return c, err
}

func (c *sharedConfig) encode() []byte {
	c.FormatVersion = sharedConfigFormat
	b, err := json.Marshal(c)
	if err != nil {
		panic("BUG: " + err.Error()) // it has strings and numbers only
	}
	return b
}

// loadSharedConfig applies the changes that the group has made and that the configuration of this member lacks. It is
// called before the first client is served.
func (svc *Service) loadSharedConfig() {
	svc.configuring.Lock()
	defer svc.configuring.Unlock()

	err := svc.tables.LoadOwn(sharedConfigName, func(doc []byte) (err error) {
		svc.shared.made, err = parseSharedConfig(doc)
		return err
	})
	if err != nil {
		svc.Log.Warn("this member does not know which configuration changes of its raft group it has made: "+
			"it makes them again",
			"err", err)
	}
	for key, c := range svc.shared.made.Keys {
		svc.admission.require(key, c.Value, inLog) // the log may be hidden until there is a leader
	}
	covered := len(svc.shared.made.Covers)
	svc.Settings.Store(svc.WithShared(svc.Settings.Load()))
	if len(svc.shared.made.Covers) < covered {
		svc.noteShared(nil) // or the earlier value in the file would not count if the operator went back to it
	}
}

// WithShared returns s, as it was read from file and flags, with the changes of the group that are missing there.
// Called with configuring held.
func (svc *Service) WithShared(s *conf.Settings) *conf.Settings {
	var missing []config.Setting
	for key, configured := range svc.shared.made.Covers {
		if text, _ := s.Text(key); text != configured {
			// The operator has corrected the key, or given it a new value.
			delete(svc.shared.made.Covers, key)
			continue
		}
		missing = append(missing, config.Setting{
			Key:   key,
			Value: svc.shared.made.Keys[key].Value,
			From:  OfGroup,
		})
	}
	if len(missing) == 0 {
		return s
	}

	next, changes, _, err := s.Update(missing)
	if err != nil {
		svc.Log.Error("changes that the raft group made to its configuration are not in force here", "err", err)
		return s
	}
	for _, c := range changes {
		svc.Log.Warn(svc.groupName()+" has changed a key since this member was configured, and its value counts: "+
			"correct the configuration",
			"key", c.Key, "configured", c.Old, "in force", c.New)
	}
	return next
}

// groupName names the nodes that share their keys, in messages.
func (svc *Service) groupName() string {
	if svc.Conf().HasMembers() {
		return "the raft group"
	}
	return "the master-slave pair"
}

// inLog describes where a switch of access control is on.
const inLog = "in the log"

// OfGroup is the origin of values that the group has changed.
const OfGroup config.Origin = "a change of the group"

// cover records in Covers which changes the configuration of this member lacks. kept reports whether they were written
// to its file. Called with configuring held.
func (svc *Service) cover(old *conf.Settings, changes []config.Change, kept bool) {
	covers := svc.shared.made.Covers
	if !svc.Conf().FailsOver() {
		// A pair has turned automatic failover off. What it shared until then must not undo these changes at the next start.
		before := len(covers)
		for _, c := range changes {
			delete(covers, c.Key)
		}
		if len(covers) < before {
			svc.noteShared(nil)
		}
		return
	}
	if covers == nil {
		covers = map[string]string{}
		svc.shared.made.Covers = covers
	}

	for _, c := range changes {
		configured, covered := covers[c.Key]
		from := string(old.Origin(c.Key))
		flag := strings.HasPrefix(from, string(config.FromFlag("")))
		switch {
		case sharedKeys()[c.Key] == "":
			// The key is this member's own.
		case covered && (kept || c.New == configured):
			delete(covers, c.Key)
		case !covered && (!kept || flag):
			covers[c.Key] = c.Old
		}
	}
}

// adoptSharedConfig makes the changes of the group that this member has not made yet.
func (svc *Service) adoptSharedConfig(doc []byte) error {
	svc.configuring.Lock()
	defer svc.configuring.Unlock()
	return svc.adoptLocked(doc)
}

// adoptLocked is adoptSharedConfig with configuring held.
func (svc *Service) adoptLocked(doc []byte) error {
	svc.shared.waiting = nil
	in, err := parseSharedConfig(doc)
	if err != nil {
		return err
	}

	svc.shared.logged = in.Keys
	defer svc.Admit()

	role := svc.lead.Role()
	var news []config.Setting
	for key, change := range in.Keys {
		made := svc.shared.made.Keys[key].Number
		if change.Number >= made {
			svc.admission.require(key, change.Value, inLog)
		}
		isSwitch := slices.Contains(switchKeys, key)
		if isSwitch && made == 0 && role.IsLeader() && svc.isOn(key) {
			continue // the log of a restored or converted store is older than the file
		}
		if svc.lead.Mode().HasSlaves() && !svc.Conf().FailsOver() && !slices.Contains(accessKeys, key) {
			continue // from a time with automatic failover; the log lacks the master's later changes
		}
		// A key that is not shared here is from a later release.
		if change.Number > made && sharedKeys()[key] != "" {
			news = append(news, config.Setting{
				Key:   key,
				Value: change.Value,
				From:  OfGroup,
			})
		}
	}
	if len(news) == 0 {
		return nil
	}

	next, changes, _, err := svc.Settings.Load().Update(news)
	if err == nil && len(changes) > 0 {
		_, err = svc.putInForce("the group", next, changes)
	}
	if err != nil {
		svc.shared.waiting = doc
		return err
	}
	svc.noteShared(in.Keys)
	run.Wake(svc.admission.kick) // the leader may have made later changes
	return nil
}

// noteShared records that changes are in force here, and saves that. Called with configuring held.
func (svc *Service) noteShared(changes map[string]sharedChange) {
	made := &svc.shared.made
	if made.Keys == nil {
		made.Keys = map[string]sharedChange{}
	}
	for key, c := range changes {
		if c.Number > made.Keys[key].Number {
			made.Keys[key] = c
		}
	}
	if err := svc.tables.SaveOwn(sharedConfigName, made.encode()); err != nil {
		svc.Log.Warn("a change of the raft group's configuration is in force and not saved: it is made again after a restart",
			"err", err)
	}
}

// shareLimit bounds how long the answer to a change waits for the other members.
const shareLimit = 2 * time.Second

// share sends the shared keys of settings, which are in force here, to all members of the group. remark has the number
// of members that have them, and complete reports whether all do. relayed means that the request came from another
// member.
func (svc *Service) share(settings []config.Setting, relayed bool) (remark string, complete bool) {
	master := svc.lead.Leads() && svc.lead.Role().Mode.Replicated() && svc.Conf().NodeCredentials != ""
	var keys []string
	for _, s := range settings {
		key := sharedKeys()[s.Key]
		if key != "" && svc.Conf().FailsOver() || master && slices.Contains(accessKeys, key) {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return "", true
	}

	ctx, cancel := context.WithTimeout(svc.Tasks.Context(), shareLimit)
	defer cancel()
	st := svc.lead.LogRole()
	switch {
	case st.IsLeader():
		ours := slices.DeleteFunc(slices.Clone(svc.lead.Peers()), func(p replication.Peer) bool { return p.Stock })
		return svc.shareAsLeader(ctx, keys, ours)
	case relayed: // the leader sends it to the others
		return "", true
	case !st.IsFollower() || st.LeaderAddr == "":
		return "only this member has changed, as " + svc.groupName() + " has no leader: make the change again when it has one", false
	}

	// Only the leader can write the log, so a follower passes the change to it.
	remark, err := svc.tellConfig(ctx, st.LeaderAddr, svc.valuesOf(keys))
	if err != nil {
		return fmt.Sprintf("only this member has changed, the leader at %s has not: %v: make the change again there",
			st.LeaderAddr, err), false
	}
	return remark, true
}

func (svc *Service) valuesOf(keys []string) map[string]string {
	values := map[string]string{}
	now := svc.Settings.Load()
	for _, key := range keys {
		values[key], _ = now.Text(key)
	}
	return values
}

// shareAsLeader puts the changes into the log, where members that are away find them, and waits until the others have
// applied them.
func (svc *Service) shareAsLeader(
	ctx context.Context,
	keys []string,
	peers []replication.Peer,
) (remark string, complete bool) {
	svc.shared.sharing.Lock()
	defer svc.shared.sharing.Unlock()

	// The document has the last change of every key. The new number must exceed those of earlier leaders too.
	svc.configuring.Lock()
	values := svc.valuesOf(keys)
	doc := sharedConfig{Keys: map[string]sharedChange{}}
	maps.Copy(doc.Keys, svc.shared.made.Keys)
	for _, c := range slices.AppendSeq(slices.Collect(maps.Values(doc.Keys)), maps.Values(svc.shared.logged)) {
		svc.shared.number = max(svc.shared.number, c.Number)
	}
	svc.shared.number++
	for key, value := range values {
		doc.Keys[key] = sharedChange{value, svc.shared.number}
	}
	svc.configuring.Unlock()

	logErr := svc.tables.Share(sharedConfigName, doc.encode())
	if !svc.lead.Mode().Consensus() {
		logErr = reject.UnlessStored(logErr) // a slave that is away gets it later
	}
	if logErr == nil {
		svc.configuring.Lock()
		svc.shared.logged = doc.Keys
		svc.noteShared(doc.Keys)
		svc.configuring.Unlock()
	}

	// Send the change to the members even if the log lacks it: it is in force here already.
	lacking := make([]string, len(peers))
	var wait sync.WaitGroup
	for i, p := range peers {
		wait.Go(func() {
			var refused *protocol.RemoteError
			_, err := svc.tellConfig(ctx, p.Client, values)
			switch {
			case errors.As(err, &refused):
				lacking[i] = fmt.Sprintf("%s rejects it: %v", p.ID, err)
			case err != nil && logErr == nil:
				lacking[i] = p.ID + " does not respond, and changes when it is back"
			case err != nil:
				lacking[i] = p.ID + " does not respond"
			}
		})
	}
	wait.Wait()

	lacking = slices.DeleteFunc(lacking, func(s string) bool {
		return s == ""
	})
	if !svc.lead.Mode().FailsOver() && logErr == nil {
		return strings.Join(lacking, "; "), len(lacking) == 0
	}
	members := 1 + len(peers)
	remark = fmt.Sprintf("%d of %d members of the group have changed", members-len(lacking), members)
	if logErr != nil {
		lacking = append(lacking, fmt.Sprintf(
			"the log does not have the change, make it again when the replicas run: %v", logErr))
	}
	parts := append([]string{remark}, lacking...)
	return strings.Join(parts, "; "), len(lacking) == 0
}

// tellConfig makes another member change its configuration.
func (svc *Service) tellConfig(
	ctx context.Context,
	addr string,
	values map[string]string,
) (remark string, err error) {
	if addr == "" {
		return "", errors.New("its address is not known")
	}
	req := codec.NewRequest(codec.RequestUpdateBrokerConfig)
	for key, value := range values {
		req.Body = config.AppendProperty(req.Body, key, value)
	}
	req.Add(rpc.ExtRelayed, "true")
	resp, err := svc.Peers.Call(ctx, addr, req)
	if err != nil {
		return "", err
	}
	return string(resp.Remark), resp.Err()
}
