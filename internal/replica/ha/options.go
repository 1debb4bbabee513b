package ha

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"time"

	"rmq/engine"
	"rmq/internal/base/config"
	"rmq/internal/server/sharedkey"
	"rmq/internal/server/witness"
	"rmq/replication"
)

// Options configure a [Service]. Names in the tags are the Java property names.
type Options struct {
	// Engine is the store that is opened. AckMarks, Verdict and Hidden are set here.
	Engine engine.Options
	// Mode is Async or Sync: what an append waits for while this node leads. A slave that was promoted
	// goes on in the mode of the master it has followed.
	Mode replication.Mode
	// Slave is the configured role. A later promotion, of this node or of another, is recorded in the epoch file and
	// outranks it.
	Slave bool
	// Symmetric is set if all nodes with Failover may be configured as slaves. Slave then keeps no former master from leading.
	Symmetric bool

	ID        string // of this node among those that hold the log, such as "broker-a:0"
	Cluster   string // which log: nodes of another one are refused
	Listen    string // host:port of the replication port; "" with Listener
	Listener  net.Listener
	Advertise string // where other nodes reach the port; "": the listener's address
	Client    string // where clients reach this node

	Master       string `prop:"haMasterAddress"` // of a slave: the replication port of the master; "": set by Follow
	MasterClient string // where clients reach the master

	InSyncReplicas    int  `prop:"inSyncReplicas"`    // copies before an ack of Sync, the master's included; at least 2
	MinInSyncReplicas int  `prop:"minInSyncReplicas"` // fewer copies in sync: appends are refused; 0: 1
	Strict            bool `prop:"haStrict"`          // Sync: too few slaves are a refusal, not ErrNoReplica

	SlaveTimeout time.Duration `prop:"slaveTimeout"`      // 0: 2.8 s; what SaveMeta waits for slaves
	MaxLag       int64         `prop:"haMaxGapNotInSync"` // 0: 256 MiB; a slave that lags by more is not in sync
	InSyncTime   time.Duration // 0: 15 s; a slave is in sync if it has caught up within this time
	Heartbeat    time.Duration // 0: 1 s; of our own stream
	HoldOff      time.Duration // 0: 300 ms; how long a starting master waits in case one of its slaves was promoted
	StockBeat    time.Duration `prop:"haSendHeartbeatInterval"` // 0: 5 s; of the stock wire
	Housekeeping time.Duration `prop:"haHousekeepingInterval"`  // 0: 20 s; a silent connection is closed

	// Failover lets a master and its slave replace each other, see replication/DESIGN.md. Only the epoch file then makes
	// a node lead, and Mode applies once it is off again.
	Failover        bool           `prop:"enableControllerMode"`
	FailoverTimeout time.Duration  `prop:"controllerHeartBeatTimeoutMills"` // 0: 1 s; without progress of the partner
	Learner         bool           `prop:"asyncLearner"`                    // this slave stays a spare
	Witnesses       witness.Client // nil: only a release lets a partner continue
	Host            string         // the boot id of this machine; "": not known

	// Masters returns the client addresses that name servers list as the master, and whether any has responded. It may be nil.
	Masters func(ctx context.Context) (addrs []string, responded bool)
	// MayReplace reports whether a node at an address may replace this master without Keys. nil: any may.
	MayReplace func(from netip.Addr) bool
	// Admit returns an error for an address that is not served without Keys. nil: all are.
	Admit func(from netip.Addr) error
	// Keys prove that nodes belong together; nil: any node is believed. Apache's nodes cannot prove it: see StockPeers.
	Keys *sharedkey.Ring
	// Users returns a digest of the users and passwords in the log, "" if there are none. It blocks until they are
	// loaded or ctx ends. While there are users and no keys are required, only known nodes are admitted. nil: no users.
	Users func(ctx context.Context) (digest string, err error)
	// Ready holds a slave back from following until it is closed, so that the owner can read a log that does not
	// change. nil: the slave follows at once.
	Ready <-chan struct{}
	// CheckPromotion may reject [Service.Promote] on a slave, also if the loss is accepted. The log does not change from the
	// call until the promotion. It must not block. nil: no check.
	CheckPromotion func() error

	StockPeers []string `prop:"haStockPeers"`              // addresses or prefixes from which Apache slaves are admitted
	StockBatch int      `prop:"haTransferBatchSize"`       // 0: 32 KiB; of a frame to them
	RateLimit  int64    `prop:"maxHaTransferByteInSecond"` // to all slaves together; 0: none
	HoldBytes  int64    // 0: 16 GiB; retention waits for a connected slave that lags by so much at most

	// StockCounts lets an Apache slave count as a copy under sync flush. Its acks mean its page cache, so an acknowledged
	// message is then on one disk, not on two.
	StockCounts bool

	// Lookup returns the record at pos of the broker that clients reach at addr, or nothing if it has no sound one there.
	// It serves repairs from Apache's broker. nil: that counts as unreachable.
	Lookup func(ctx context.Context, addr string, pos int64) ([]byte, error)
	// Rebooted makes an unclean start count as one after a power cut, regardless of the boot id. For tests.
	Rebooted bool

	Events replication.Events
	Logger *slog.Logger // nil: silent
	// Dial reaches other nodes; nil: TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Secure receives each accepted connection before a byte of it is read, and returns the connection to use; nil:
	// the same. It ends when the connection is closed, or at its deadline.
	Secure func(ctx context.Context, conn net.Conn) (net.Conn, error)

	greeting time.Duration // 0: 6 s, until a peer has proven who it is
}

// EnsureDefaults fills what was left zero.
func (o *Options) EnsureDefaults() {
	o.Engine.EnsureDefaults()
	o.Mode = cmp.Or(o.Mode, replication.Async)
	o.InSyncReplicas = max(2, o.InSyncReplicas)
	o.MinInSyncReplicas = cmp.Or(o.MinInSyncReplicas, 1)
	o.SlaveTimeout = cmp.Or(o.SlaveTimeout, 2800*time.Millisecond)
	o.MaxLag = cmp.Or(o.MaxLag, 256<<20)
	o.InSyncTime = cmp.Or(o.InSyncTime, 15*time.Second)
	o.Heartbeat = cmp.Or(o.Heartbeat, time.Second)
	o.FailoverTimeout = cmp.Or(o.FailoverTimeout, time.Second)
	o.HoldOff = cmp.Or(o.HoldOff, 3*announcePeriod)
	o.StockBeat = cmp.Or(o.StockBeat, 5*time.Second)
	o.Housekeeping = cmp.Or(o.Housekeeping, 20*time.Second)
	o.greeting = cmp.Or(o.greeting, 6*time.Second) // a stock slave is silent for up to 5 s
	o.StockBatch = cmp.Or(o.StockBatch, 32<<10)
	o.HoldBytes = cmp.Or(o.HoldBytes, 16<<30)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Dial == nil {
		d := &net.Dialer{Timeout: 3 * time.Second}
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", addr)
		}
	}
}

// Validate returns every complaint at once. Call it after EnsureDefaults.
func (o *Options) Validate() error {
	var errs []error
	complain := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf(format, args...))
	}

	if o.Mode != replication.Async && o.Mode != replication.Sync {
		complain("replication mode %v is not one of master and slave: use async or sync", o.Mode)
	}
	if o.ID == "" {
		complain("the node has no id: give it one of its own among the nodes of its name")
	}
	if o.Listen == "" && o.Listener == nil {
		complain("haListenPort is not set: name a port")
	}

	negativeTime := o.SlaveTimeout < 0 || o.InSyncTime < 0
	noBeat := o.Heartbeat <= 0 || o.StockBeat <= 0
	if negativeTime || noBeat || o.Housekeeping <= o.Heartbeat {
		complain("haHousekeepingInterval is %v and the heartbeat %v: a connection must live longer than that",
			o.Housekeeping, o.Heartbeat)
	}

	if o.FailoverTimeout < masterTicks*time.Millisecond {
		complain("controllerHeartBeatTimeoutMills is %v: use at least %d", o.FailoverTimeout.Milliseconds(), masterTicks)
	}

	negativeSize := o.MaxLag < 0 || o.RateLimit < 0 || o.HoldBytes < 0
	if negativeSize || o.StockBatch < 1 || o.StockBatch > stockMaxBody {
		complain("haTransferBatchSize is %d: use 1 to %d; sizes must not be negative", o.StockBatch, stockMaxBody)
	}

	if _, err := parsePeers(o.StockPeers); err != nil {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// asked returns the configured role.
func (o *Options) asked() string {
	if o.Slave {
		return "slave"
	}
	return o.Mode.String()
}

// parsePeers reads addresses and prefixes.
func parsePeers(texts []string) ([]netip.Prefix, error) {
	var all []netip.Prefix
	for _, text := range texts {
		text = strings.TrimSpace(text)
		p, err := config.ParseNetwork(text)
		if err != nil {
			return nil, fmt.Errorf("haStockPeers has %q: "+
				"use an address such as 10.0.0.7, or a prefix such as 10.0.0.0/24", text)
		}
		all = append(all, p)
	}
	return all, nil
}

// newGroup draws the id of a group. It is never 0, which means unknown.
func newGroup() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return max(1, binary.BigEndian.Uint64(b[:]))
}

func newIncarnation() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
