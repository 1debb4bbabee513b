// Package tiering connects a broker to its bucket, see package tier.
package tiering

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/addon/tiering/tier"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/broker/core/tables"
	"rmq/internal/disk/objectstore"
	"rmq/internal/replica/control"
	"rmq/internal/replica/ha"
	"rmq/internal/server/health"
	"rmq/remoting/protocol"
)

// The table with the manifest of the bucket.
const (
	TableName  = "bucketManifest"
	TableQueue = 12
)

// Service uploads the log while this node leads, and extends the reads of its store to the bucket.
type Service struct {
	feature.Base
	*env.Env
	lead    *lead.Lead
	store   *msgstore.Store
	tables  *tables.Log
	meta    *metadata.Service
	clients *clients.Service

	bucket     objectstore.Bucket // nil without a bucket
	tier       *tier.Tier         // likewise
	buffers    int64              // the most bytes of uploads and of the cache
	complained run.Seldom
	failures   health.Counter
	lossMillis atomic.Int64 // see measureLoss

	engine *engine.Store
	inLog  atomic.Pointer[tier.Manifest] // as of the start; without a bucket, the newest

	mu   sync.Mutex
	hold *engine.Hold // see followWithout
}

// New makes the feature and registers its table.
func New(e *env.Env, l *lead.Lead, store *msgstore.Store, log *tables.Log, meta *metadata.Service, members *clients.Service) *Service {
	svc := &Service{Env: e, lead: l, store: store, tables: log, meta: meta, clients: members}
	log.Register(tables.Spec{
		Name:       TableName,
		Queue:      TableQueue,
		Apply:      func(text []byte, _ bool) error { return svc.follow(text) },
		Reset:      func() { _ = svc.follow([]byte("{}")) }, // that text has no damage
		Confirmed:  true,
		Progress:   true,
		LossEffect: "the newest objects in the bucket are uploaded again",
	})
	return svc
}

// OpenBucket returns the bucket of a configuration, without sending a request. Call [CloseBucket] after its use.
func OpenBucket(c *conf.Config, fsys vfs.FS) (objectstore.Bucket, error) {
	if c.TierPath != "" {
		return objectstore.Dir{FS: fsys, Root: c.TierPath}, nil
	}
	if c.ObjectStoreEndpoint == "" {
		return nil, errors.New("the configuration has no bucket: set objectStoreEndpoint or tieredStoreFilePath")
	}
	s3, err := objectstore.OpenS3(objectstore.S3Options{
		Endpoint:   c.ObjectStoreEndpoint,
		Bucket:     c.ObjectStoreBucket,
		Region:     c.ObjectStoreRegion,
		Addressing: c.ObjectStoreAddressing,
		AccessKey:  c.ObjectStoreAccessKey,
		SecretKey:  c.ObjectStoreSecretKey,

		CredentialsFile: c.ObjectStoreCredentialsFile,
		TokenFile:       c.ObjectStoreTokenFile,
		STSEndpoint:     c.ObjectStoreSTSEndpoint,
		RoleARN:         c.ObjectStoreRoleARN,
		Encryption:      c.ObjectStoreEncryption,
		KMSKeyID:        c.ObjectStoreKMSKeyID,
	})
	if err != nil {
		return nil, fmt.Errorf("objectStoreEndpoint is %s: %w", c.ObjectStoreEndpoint, err)
	}
	return s3, nil
}

// CloseBucket closes the connections of a bucket, which may be nil.
func CloseBucket(b objectstore.Bucket) {
	if c, ok := b.(io.Closer); ok {
		_ = c.Close() // they are idle
	}
}

// Promotes is [tier.Options.Promotes] for a configuration. A single node counts too: it may be a master without a slave.
func Promotes(c *conf.Config) bool {
	return c.Mode().Properties().Promotes()
}

// Archive returns the tier for the options of the store that is about to be opened, or nil.
func (svc *Service) Archive() (_ engine.Archive, err error) {
	c := svc.Conf()
	filed := svc.filedManifest()
	svc.inLog.Store(filed)
	if !c.Tiered() {
		return nil, nil
	}
	if svc.bucket, err = OpenBucket(c, svc.FS); err != nil {
		return nil, err
	}
	if s3, ok := svc.bucket.(*objectstore.S3); ok {
		s3.Log = svc.Log
	}
	o := tier.Options{
		Bucket:      svc.bucket,
		Prefix:      c.BucketPrefix(),
		Rule:        svc.rule,
		Hidden:      svc.hidden,
		Commit:      svc.commit,
		Tables:      svc.tablesAt,
		TableQueue:  TableQueue,
		Promotes:    Promotes(c),
		PromotedAt:  svc.clients.PromotedAt,
		Skipped:     svc.skipped,
		ObjectBytes: int64(c.TierObjectBytes),
		Uploads:     c.ObjectStoreUploads,
		HeadPeriod:  c.TierHeadPeriod,
		CacheBytes:  int64(c.TierCacheBytes),
		Logger:      svc.Log,
	}
	limit := svc.Memory.Limit
	o.ObjectBytes = min(o.ObjectBytes, limit.Of(memory.Uploads)/int64(o.Uploads))
	o.CacheBytes = min(o.CacheBytes, limit.Of(memory.Cache)/2)
	svc.buffers = o.ObjectBytes*int64(o.Uploads) + 2*o.CacheBytes
	svc.tier = tier.New(o)
	svc.tier.Presume(filed, svc.Tasks)
	return svc.tier, nil
}

// Attach puts the tier, if there is one, around the store of the node, whose engine is inner.
func (svc *Service) Attach(inner *engine.Store) {
	svc.engine = inner
	if svc.tier == nil {
		return
	}
	svc.tier.Attach(inner, svc.store.Backend, svc.Tasks)
	svc.store.Tier = bucket{svc.tier, svc.store.Backend}
	svc.store.Backend = &store{svc.store.Backend, svc.tier}
}

// rule implements [tier.Options.Rule]. Offsets go on in a topic that is created again, so they tell its messages from
// those of the deleted one.
func (svc *Service) rule(topic string, queue int32) (first int64, retention time.Duration) {
	deleted := svc.meta.Deletions.Get(topic)
	switch {
	case deleted == nil:
	case deleted.Recreated:
		first = deleted.First[queue]
	default:
		return 0, 0
	}
	return first, svc.meta.Retention(topic)
}

// hidden implements [tier.Options.Hidden]. The index of lite topics covers only the local log.
func (svc *Service) hidden(topic string) bool {
	if topic == tablelog.Topic {
		return true
	}
	c := svc.meta.Topics.Get(topic)
	return c != nil && c.MessageType() == protocol.TypeLite
}

// commit implements [tier.Options.Commit].
func (svc *Service) commit(manifest []byte) error {
	err := svc.tables.Share(TableName, manifest)
	switch {
	case !svc.lead.Writes():
		return svc.lead.NotLeader() // a save is then left out without an error
	case svc.lead.Mode().Consensus():
		return err
	}
	// A master goes on without its slave. One that lacks the commit does not rely on it either.
	// Where a slave may take over by itself, an unconfirmed commit does not count as stored.
	return reject.UnlessStored(err)
}

// tablesAt implements [tier.Options.Tables].
func (svc *Service) tablesAt(queues []engine.QueueOffset) (all []tier.Table, err error) {
	ends := map[int32]int64{}
	for _, q := range queues {
		if q.Topic == tablelog.Topic {
			ends[q.Queue] = q.Next
		}
	}
	texts, err := svc.tables.Before(ends)
	delete(texts, TableQueue) // a head has a newer one
	for _, queue := range slices.Sorted(maps.Keys(texts)) {
		all = append(all, tier.Table{Queue: queue, Texts: texts[queue]})
	}
	return all, err
}

// Count implements [feature.Feature].
func (svc *Service) Count(b *memory.Bill) { b.Add(memory.Buffer, int(svc.buffers)) }

// Load implements [feature.Feature].
func (svc *Service) Load() error {
	m := svc.inLog.Load()
	if svc.tier == nil {
		return svc.checkUnused(m)
	}
	if m != nil {
		return nil // a store that has used its bucket starts during an outage too, see Run
	}
	err := svc.tier.Probe(svc.Tasks.Context())
	switch joins := svc.lead.Mode().FailsOver() || !svc.lead.Role().IsLeader(); {
	case err == nil:
	case joins && !objectstore.Lasts(err):
		// A node with a new disk gets its log from the others, which need it as a replica.
		svc.Log.Error(unusable, "err", err)
	default:
		return probeError{err}
	}
	return nil
}

const unusable = "the bucket cannot be used: the log stays on the disk, and reads of old messages may fail"

// probeError ends the first start with a bucket.
type probeError struct{ cause error }

func (e probeError) Error() string { return "the bucket cannot be used: " + e.cause.Error() }
func (e probeError) Unwrap() error { return e.cause }

// MayPass reports whether a supervisor should start the broker again.
func (e probeError) MayPass() bool { return !objectstore.Lasts(e.cause) }

// parse reads a manifest, and passes on the restore that it records.
func (svc *Service) parse(text []byte) (*tier.Manifest, error) {
	m, err := tier.ParseManifest(text)
	if m != nil && m.Restored != nil {
		svc.clients.Restored(m.Restored.Pos, time.UnixMilli(m.Restored.Time))
	}
	return m, err
}

// checkUnused returns an error if a broker without a bucket would hide messages that m names.
func (svc *Service) checkUnused(m *tier.Manifest) error {
	svc.store.Absent.Store(svc.absent(m))
	switch {
	case m == nil:
	case svc.Conf().TierLevel != conf.TierDisabled:
		return errNoKeys
	case svc.complained.Due("disabled"):
		svc.Log.Warn("tieredStorageLevel is DISABLE: the messages in the bucket wait, and nothing is uploaded", "bytes", m.Sum().Bytes)
	}
	return nil
}

// follow takes the manifest that another node has committed.
func (svc *Service) follow(text []byte) error {
	m, err := svc.parse(text)
	switch {
	case err != nil:
		return err
	case svc.tier != nil:
		svc.tier.Adopt(m)
	default:
		svc.inLog.Store(m)
		svc.followWithout(m)
	}
	return nil
}

// followWithout is follow on a node that has not got the keys yet. It may come to lead, so it keeps the log that is not
// uploaded, and moves no consumer past what is.
func (svc *Service) followWithout(m *tier.Manifest) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	if svc.hold == nil {
		svc.hold = svc.store.Hold(math.MaxInt64)
	}
	err := svc.checkUnused(m)
	if err == nil {
		svc.hold.Release()
		svc.store.Unreached.Store(nil)
		return
	}
	svc.hold.Move(m.End)
	svc.store.Unreached.Store(new(fmt.Errorf("%w%.0w", err, engine.ErrRepairing)))
	if svc.complained.Due("unused") {
		svc.Log.Error("the leader uploads the log, and this node would not", "err", err)
	}
}

// Run implements [feature.Feature].
func (svc *Service) Run(g *run.Group) {
	if svc.tier == nil {
		return
	}
	svc.tier.Run(g)
	env.GoEvery(g, "tier-loss", health.Period, svc.measureLoss)
	if svc.tier.Manifest() == nil {
		return // Load has probed the bucket
	}
	g.Go("tier-probe", func(ctx context.Context) error {
		if err := svc.tier.Probe(ctx); err != nil && ctx.Err() == nil {
			svc.Log.Error(unusable, "err", err)
		}
		return nil
	})
}

// Lead implements [feature.Feature].
func (svc *Service) Lead(t *lead.Term) {
	if svc.tier != nil {
		t.Go("tier-lead", func(ctx context.Context) { svc.tier.Lead(ctx, svc.generation(t.Epoch)) })
	}
}

// generation returns the number by which a leader outranks its predecessors in the bucket. A master also takes a new
// epoch when it starts, as does a copy of its directory, so only promotions count.
func (svc *Service) generation(epoch int64) int64 {
	if !svc.lead.Mode().Promotes() {
		return epoch
	}
	return epoch / ha.PromotionStep
}

// skipped implements [tier.Options.Skipped].
func (svc *Service) skipped() int64 {
	if svc.lead.Can.Chronicle == nil {
		return 0
	}
	reigns, err := svc.lead.Can.Chronicle.Reigns()
	if err != nil {
		return 0 // the former master's heads then count as a second writer's, so nothing is deleted
	}
	return skipped(reigns)
}

// skipped counts the generations between the newest one and the last one before it that has a record.
func skipped(reigns []control.Reign) int64 {
	last := len(reigns) - 1
	for i := last - 1; i >= 0; i-- {
		steps := reigns[last].Epoch/ha.PromotionStep - reigns[i].Epoch/ha.PromotionStep
		if steps > 0 && reigns[i].Start < reigns[i+1].Start {
			return steps - 1
		}
	}
	return 0
}

// Close implements [feature.Feature].
func (svc *Service) Close() error {
	CloseBucket(svc.bucket)
	return nil
}
