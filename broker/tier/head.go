package tier

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"rmq/engine"
	"rmq/internal/objectstore"
	"rmq/internal/vfs"
)

// Table is one table of metadata, as the log has it: a whole text, and the changes since.
type Table struct {
	Queue int32    `json:"queue"`
	Texts [][]byte `json:"texts"`
}

// State is what a head has beside the manifest.
type State struct {
	Time      int64                `json:"time"`      // all that was acknowledged before it is included; ms
	Retention int64                `json:"retention"` // of topics without one of their own; ms
	Queues    []engine.QueueOffset `json:"queues"`
	Tables    []Table              `json:"tables"`
}

// Head is a broker as of the position Manifest.End.
type Head struct {
	Key      string // below the prefix of the broker
	Manifest *Manifest
	State
}

// snapshot is a compressed State.
type snapshot struct {
	pos, time int64
	packed    []byte
}

// takeSnapshot returns the state as of the end of the log.
func (t *Tier) takeSnapshot(ctx context.Context) (*snapshot, error) {
	_, retention := t.o.Rule("", 0)
	st := State{Time: t.o.now().UnixMilli(), Retention: retention.Milliseconds()}
	pos := t.store.Max()
	err := t.store.WaitDispatchedPos(ctx, pos)
	if err == nil {
		st.Queues, err = t.store.QueueOffsetsAt(pos)
	}
	if err == nil {
		st.Tables, err = t.o.Tables(st.Queues)
	}
	if err != nil {
		return nil, err
	}

	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // the level is valid
	if err := errors.Join(json.NewEncoder(w).Encode(&st), w.Close()); err != nil {
		return nil, err
	}
	return &snapshot{pos: pos, time: st.Time, packed: packed.Bytes()}, nil
}

// headKey returns a new key. Heads of one history sort by their age.
func headKey(generation, pos, seq int64) string {
	return fmt.Sprintf("%s%020d-%020d-%020d-%s", headsDir, generation, pos, seq, randomName())
}

// generationOf returns the generation in the key of a head, or -1 for any other key.
func generationOf(key string) (generation int64) {
	var pos, seq int64
	var random string
	_, err := fmt.Sscanf(key, headsDir+"%d-%d-%d-%s", &generation, &pos, &seq, &random)
	if err != nil || path.Ext(random) != "" {
		return -1
	}
	return generation
}

func encodeHead(m *Manifest, s *snapshot) []byte {
	return vfs.Seal(slices.Concat(m.Encode(), []byte("\n"), s.packed))
}

func parseHead(b []byte) (*Head, error) {
	body, ok := vfs.Unseal(b)
	if !ok {
		return nil, errors.New("it fails its checksum")
	}
	text, packed, _ := bytes.Cut(body, []byte("\n"))
	m, err := ParseManifest(text)
	if err != nil {
		return nil, err
	}
	if m == nil {
		return nil, errors.New("it has no manifest")
	}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	h := &Head{Manifest: m}
	return h, json.NewDecoder(r).Decode(&h.State)
}

// knows reports whether a head belongs to the history of m.
func (m *Manifest) knows(key string) bool {
	return slices.ContainsFunc(m.Heads, func(h Mention) bool { return h.Key == key })
}

// ErrNoHead is returned for a bucket without a head of the broker.
var ErrNoHead = errors.New("nothing to restore")

// FindHead returns the newest head below the prefix of a broker, or the one with a key. If the heads are of several
// histories, the error lists them. promotes is [Options.Promotes].
func FindHead(ctx context.Context, bucket objectstore.Bucket, prefix, key string, promotes bool) (*Head, error) {
	r := remote{bucket, prefix, new(Requests)}
	heads, err := r.listHeads(ctx)
	if err != nil {
		return nil, err
	}
	if len(heads) == 0 {
		return nil, fmt.Errorf("%w: %s has no head with a marker in "+storesDir+
			": check objectStorePrefix, brokerClusterName and brokerName", ErrNoHead, r.name(""))
	}
	if key != "" {
		i := slices.IndexFunc(heads, func(o objectstore.Object) bool { return o.Key == key })
		if i < 0 {
			return nil, fmt.Errorf("%w: there is no head %s; the newest is %s", ErrNoHead, key, heads[0].Key)
		}
		return r.readHead(ctx, heads[i])
	}

	// Each round reads the newest head of a history, and drops the others of it.
	var newest *Head
	var histories []string
	for len(heads) > 0 {
		tip := heads[0]
		h, err := r.readHead(ctx, tip)
		if err != nil {
			if len(heads) > 1 {
				err = fmt.Errorf("%w; an earlier one is --head=%s", err, heads[1].Key)
			}
			return nil, err
		}
		heads = slices.DeleteFunc(heads[1:], func(o objectstore.Object) bool {
			key, sameStore := strings.CutPrefix(o.Key, h.Manifest.Store+"/")
			replaced := promotes && generationOf(key) < h.Manifest.Generation && !o.Modified.After(tip.Modified)
			return sameStore && (h.Manifest.knows(key) || replaced)
		})
		newest = h
		histories = append(histories, fmt.Sprintf("--head=%s (%s, %d MiB)",
			h.Key, time.UnixMilli(h.Time).UTC().Format(time.RFC3339), h.Manifest.Sum().Bytes>>20))
	}
	if len(histories) > 1 {
		return nil, fmt.Errorf("%d brokers of this name have written to %s: choose one of %s", len(histories), r.name(""), strings.Join(histories, ", "))
	}
	return newest, nil
}

// listHeads lists the heads of all stores of a broker; those of one store newest first.
func (r remote) listHeads(ctx context.Context) (heads []objectstore.Object, err error) {
	var stores []string
	for o, err := range r.list(ctx, storesDir) {
		if err != nil {
			return nil, err
		}
		stores = append(stores, path.Base(o.Key)+"/")
	}
	for _, store := range stores {
		for o, err := range r.list(ctx, store+headsDir) {
			if err != nil {
				return nil, err
			}
			if generationOf(strings.TrimPrefix(o.Key, store)) >= 0 {
				heads = append(heads, o)
			}
		}
	}
	slices.SortFunc(heads, func(a, b objectstore.Object) int { return strings.Compare(b.Key, a.Key) })
	return heads, nil
}

func (r remote) readHead(ctx context.Context, o objectstore.Object) (*Head, error) {
	b, err := r.getWhole(ctx, o.Key, min(o.Size, maxSpan))
	if err != nil {
		return nil, err
	}
	h, err := parseHead(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.name(o.Key), err)
	}
	h.Key = o.Key
	return h, nil
}
