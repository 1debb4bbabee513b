package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"rmq/internal/base/config"
)

// MessageModel selects whether the members of a group share the queues or each get everything.
type MessageModel int

const (
	// Clustering shares the queues; offsets are kept by the brokers.
	Clustering MessageModel = iota
	// Broadcasting gives every member all messages; offsets are kept in a file of the machine. A message
	// whose handler fails stays in this member, and comes again after 1 s, 5 s, 10 s, 30 s and then every minute.
	Broadcasting
)

// String returns Java's name for m.
func (m MessageModel) String() string {
	switch m {
	case Clustering:
		return "CLUSTERING"
	case Broadcasting:
		return "BROADCASTING"
	}
	return fmt.Sprintf("MessageModel(%d)", int(m))
}

// Handler consumes messages of one queue in the order of their offsets, up to PushConsumerOptions.BatchSize at once.
//
// Nil means consumed. After an error the messages come again. A concurrent consumer gets them after a
// delay, perhaps at another member. An ordered consumer gets the same ones before any later message.
// A [*RetryError] chooses which messages come again, and when. A panic counts as an error. ctx ends when
// the consumer is being closed and the context passed to Close has ended.
type Handler func(ctx context.Context, msgs []*MessageExt) error

// RetryError is returned by a [Handler] to choose which messages are delivered again, and when.
type RetryError struct {
	// From is the index of the first message that was not consumed; those before it were.
	From int
	// DelayLevel is for concurrent consumers: the level after which the message comes again, 0 for the
	// broker's choice (10 s, 30 s, 1 m … with every attempt), negative for the dead letter queue at once.
	// A broadcasting consumer has the default levels, and drops the message for a negative one.
	DelayLevel int
	// After is for ordered consumers: how long the queue rests, 10 ms to 30 s. Default 1 s.
	After time.Duration
	Err   error
}

func (e *RetryError) Error() string {
	return fmt.Sprintf("consume again from message %d on: %v", e.From, e.Err)
}

// Unwrap gives the cause.
func (e *RetryError) Unwrap() error { return e.Err }

// PushConsumerOptions configure a [PushConsumer]. Group and Handler must be set.
type PushConsumerOptions struct {
	Group   string
	Handler Handler
	// Ordered consumes each queue strictly in order, by one member at a time.
	Ordered bool
	Model   MessageModel

	// From is the start of a group without offsets. Since is the time for FromTime, by default half an hour ago.
	From  ConsumeFrom
	Since time.Time

	// Concurrency is the number of handlers that run at once. Default 20. Topics and queues take turns, and each of several
	// leaves a tenth of the handlers to the others.
	Concurrency int
	// BatchSize is the largest number of messages for one call of the handler. Default 1.
	BatchSize int
	// PullBatch is the largest number of messages of one pull, apart from the rest of an inner batch. Default 32.
	PullBatch int
	// Pulling a queue pauses when its cache reaches one of these limits: messages (default 1000), bytes of bodies
	// (default 100 MiB), and, for concurrent consumers, distance between first and last offset (default 2000).
	// All queues of a client share 64 MiB in any case.
	MaxCachedMessages int
	MaxCachedBytes    int
	MaxSpan           int

	// MaxReconsumeTimes is the number of retries before a message goes to the dead letter queue.
	// Default: 16 for concurrent consumers, without limit for ordered ones. Negative: the default.
	// Broadcasting consumers have no dead letters: a concurrent one drops the message, so its default is no limit too.
	MaxReconsumeTimes int
	// ConsumeTimeout is the time after which a concurrent consumer sends a message back although its handler still
	// runs. Default 15 min.
	ConsumeTimeout time.Duration

	// Trace records when each message was consumed, for `mqadmin queryMsgTraceById`.
	Trace bool

	// Allocate shares queues out. Default AllocateAveragely; all members must have the same.
	Allocate AllocateStrategy
	// OffsetDir is the directory of broadcast offsets. Default .rocketmq_offsets in the home directory.
	OffsetDir string

	RebalanceInterval time.Duration // default 20 s
	CommitInterval    time.Duration // default 5 s
	LockInterval      time.Duration // of ordered consumers; default 20 s, brokers forget after 60 s
	ErrorDelay        time.Duration // pause after a pull that failed; default 3 s
}

// EnsureDefaults fills what is unset.
func (o *PushConsumerOptions) EnsureDefaults() {
	o.Concurrency = cmp.Or(o.Concurrency, 20)
	o.BatchSize = cmp.Or(o.BatchSize, 1)
	o.PullBatch = cmp.Or(o.PullBatch, 32)
	o.MaxCachedMessages = cmp.Or(o.MaxCachedMessages, 1000)
	o.MaxCachedBytes = cmp.Or(o.MaxCachedBytes, 100<<20)
	o.MaxSpan = cmp.Or(o.MaxSpan, 2000)
	o.MaxReconsumeTimes = cmp.Or(o.MaxReconsumeTimes, -1)
	o.ConsumeTimeout = cmp.Or(o.ConsumeTimeout, 15*time.Minute)
	o.RebalanceInterval = cmp.Or(o.RebalanceInterval, 20*time.Second)
	o.CommitInterval = cmp.Or(o.CommitInterval, 5*time.Second)
	o.LockInterval = cmp.Or(o.LockInterval, 20*time.Second)
	o.ErrorDelay = cmp.Or(o.ErrorDelay, 3*time.Second)
	if o.Since.IsZero() {
		o.Since = time.Now().Add(-30 * time.Minute)
	}
	if o.Allocate == nil {
		o.Allocate = AllocateAveragely
	}
	if o.OffsetDir == "" {
		// Offsets that were stored without HOME are in the working directory.
		o.OffsetDir = ".rocketmq_offsets"
		_, noHome := os.UserHomeDir()
		if _, err := os.Stat(o.OffsetDir); noHome == nil || errors.Is(err, fs.ErrNotExist) {
			o.OffsetDir = filepath.Join(config.UserHome(), o.OffsetDir)
		}
	}
}

// Validate returns every complaint at once.
func (o *PushConsumerOptions) Validate() error {
	errs := []error{
		checkGroup(o.Group),
		notNegative("Concurrency", o.Concurrency),
		notNegative("BatchSize", o.BatchSize),
		notNegative("PullBatch", o.PullBatch),
		notNegative("MaxCachedMessages", o.MaxCachedMessages),
		notNegative("MaxCachedBytes", o.MaxCachedBytes),
		notNegative("MaxSpan", o.MaxSpan),
		notNegative("ConsumeTimeout", o.ConsumeTimeout),
		notNegative("RebalanceInterval", o.RebalanceInterval),
		notNegative("CommitInterval", o.CommitInterval),
		notNegative("LockInterval", o.LockInterval),
		notNegative("ErrorDelay", o.ErrorDelay),
	}
	if o.Handler == nil {
		errs = append(errs, errors.New("the Handler is nil: give the function that consumes messages"))
	}
	if o.BatchSize > 1024 || o.PullBatch > 1024 {
		err := fmt.Errorf("BatchSize is %d, PullBatch %d: the most is 1024", o.BatchSize, o.PullBatch)
		errs = append(errs, err)
	}
	if o.LockInterval >= lockTrust {
		err := fmt.Errorf("LockInterval is %v: a lock is trusted for %v only, renew it more often",
			o.LockInterval, lockTrust)
		errs = append(errs, err)
	}
	if o.Model != Clustering && o.Model != Broadcasting {
		errs = append(errs, fmt.Errorf("the Model is %v: give Clustering or Broadcasting", o.Model))
	}
	return errors.Join(errs...)
}
