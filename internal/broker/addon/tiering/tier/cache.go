package tier

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

var (
	errLoading = errors.New("the bucket has not responded yet")
	errCrowded = errors.New("the cache for the bucket is taken by requests under way")
)

// noWait is the context of a read that takes only what the cache has, and requests the rest.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

const (
	// failurePause is the time for which a failed request stands for its repetitions. It doubles with each failure.
	failurePause    = 250 * time.Millisecond
	maxFailurePause = 2 * time.Second
	// itemBytes is the memory of an item without its value.
	itemBytes = 384
	// maxLoading bounds the items under way, and with them goroutines and connections.
	maxLoading = 1024
)

// cache keeps parts of objects, decoded. Those that are on their way count against its limit too, and equal requests
// share one of them.
type cache struct {
	limit int64
	// stalled is set from a read that has waited in vain until the next response. Reads then hardly wait, so that a
	// request over many queues ends in time.
	stalled atomic.Bool

	mu      sync.Mutex
	items   map[itemKey]*item
	loaded  list.List // of *item; the least recently used comes first
	loading int
	bytes   int64
	ahead   list.List // of *item that read-ahead has requested and no reader has taken, oldest first
	unread  int64     // their bytes
}

// itemKey identifies a part of an object.
type itemKey struct {
	object string
	span   Span
}

// item is one entry of the cache. value and err are set before done is closed; the rest is under the lock.
type item struct {
	key   itemKey
	done  chan struct{}
	value any
	err   error

	bytes    int64
	since    time.Time     // when it was requested, then when it arrived
	pause    time.Duration // for which a failure stands
	inLoaded *list.Element // nil while it is on its way
	inAhead  *list.Element
	next     *batch // the read-ahead that the first reader of this item begins
}

func newCache(limit int64) *cache {
	return &cache{limit: limit, items: map[itemKey]*item{}}
}

func (c *cache) size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

func (c *cache) has(key itemKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.items[key] != nil
}

// request returns the item of a key. If it is new, the caller must fetch it and call finish.
func (c *cache) request(key itemKey) (it *item, isNew bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	it = c.items[key]
	pause := failurePause
	switch {
	case it == nil:
	case it.inLoaded == nil:
		return it, false, nil
	case it.err == nil || time.Since(it.since) < it.pause:
		c.loaded.MoveToBack(it.inLoaded)
		return it, false, nil
	default:
		pause = min(2*it.pause, maxFailurePause)
		c.remove(it)
	}
	if it = c.add(key); it == nil {
		return nil, false, errCrowded
	}
	it.pause = pause
	return it, true, nil
}

// add makes room for a new item, or returns nil. One item alone may exceed the limit. Called with mu held.
func (c *cache) add(key itemKey) *item {
	it := &item{key: key, done: make(chan struct{}), bytes: key.span.Len + itemBytes, since: time.Now(), pause: failurePause}
	c.evict(c.limit - it.bytes)
	if c.bytes > 0 && c.bytes+it.bytes > c.limit || c.loading >= maxLoading {
		return nil
	}
	c.items[key] = it
	c.bytes += it.bytes
	c.loading++
	return it
}

// evict removes loaded items until the cache has no more than limit. Called with mu held.
func (c *cache) evict(limit int64) {
	for c.bytes > limit && c.loaded.Len() > 0 {
		c.remove(itemAt(c.loaded.Front()))
	}
}

func itemAt(e *list.Element) *item {
	it, _ := e.Value.(*item) // the lists have nothing else
	return it
}

// remove drops a loaded item. Called with mu held.
func (c *cache) remove(it *item) {
	c.leaveAhead(it)
	c.loaded.Remove(it.inLoaded)
	delete(c.items, it.key)
	c.bytes -= it.bytes
}

// finish gives an item its value, which takes so many bytes, or its error.
func (c *cache) finish(it *item, value any, bytes int64, err error) {
	if err == nil {
		c.stalled.Store(false)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	it.value = value
	it.err = err
	c.bytes += bytes + itemBytes - it.bytes
	it.bytes = bytes + itemBytes
	it.since = time.Now()
	c.evict(c.limit)
	it.inLoaded = c.loaded.PushBack(it)
	c.loading--
	close(it.done)
}

// spent makes an item the next to be evicted, because its reader has passed it.
func (c *cache) spent(it *item) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loaded.MoveToFront(it.inLoaded) // no effect if it was evicted
}

// await returns the value of an item.
func await[T any](ctx context.Context, c *cache, it *item) (value T, err error) {
	select {
	case <-it.done:
	default:
		select {
		case <-it.done:
		case <-ctx.Done():
			if ctx != noWait {
				c.stalled.Store(true)
			}
			return value, errLoading
		}
	}
	value, _ = it.value.(T) // there is none after an error
	return value, it.err
}

// readFailure is logged when a request for a reader fails.
const readFailure = "the bucket cannot be read: consumers of old messages wait, and none is skipped"

// load fetches an item in the background. The request outlives its reader, so a slow bucket still makes progress.
func (t *Tier) load(it *item, fetch func(ctx context.Context) (value any, bytes int64, err error)) {
	started := t.tasks.TryGo("tier-get", func(ctx context.Context) error {
		value, bytes, err := fetch(ctx)
		if err != nil {
			t.failed(ctx, readFailure, err)
		}
		t.cache.finish(it, value, bytes, err)
		return nil
	})
	if !started {
		t.cache.finish(it, nil, 0, context.Canceled)
	}
}

// requestPart returns the item for a part of an object. Its value is the result of parse, which takes growth times the bytes.
func requestPart[T any](t *Tier, m *Manifest, key itemKey, growth int64, parse func([]byte) (T, error)) (it *item, isNew bool, err error) {
	it, isNew, err = t.cache.request(key)
	if isNew {
		t.load(it, func(ctx context.Context) (any, int64, error) {
			b, err := t.remote(m).get(ctx, key.object, key.span)
			if err != nil {
				return nil, 0, err
			}
			value, err := parse(b)
			return value, growth * key.span.Len, err
		})
	}
	return it, isNew, err
}

// part is requestPart that waits for the value.
func part[T any](ctx context.Context, t *Tier, m *Manifest, key itemKey, growth int64, parse func([]byte) (T, error)) (value T, err error) {
	it, _, err := requestPart(t, m, key, growth, parse)
	if err != nil {
		return value, err
	}
	return await[T](ctx, t.cache, it)
}

// directory returns the directory of ref, through the cache.
func (t *Tier) directory(ctx context.Context, m *Manifest, ref *Ref) (*directory, error) {
	return part(ctx, t, m, itemKey{ref.Key, ref.Dir}, 2, parseDirectory)
}

// patient returns the context of one read.
func (t *Tier) patient() (context.Context, context.CancelFunc) {
	wait := t.o.Patience
	if t.cache.stalled.Load() {
		wait /= 50
	}
	return context.WithTimeout(t.tasks.Context(), wait)
}
