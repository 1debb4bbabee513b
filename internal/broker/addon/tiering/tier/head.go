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
	"rmq/internal/base/vfs"
	"rmq/internal/disk/objectstore"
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

	others []string // the newest head of each other store of the broker
}

// Restored returns the manifest for a store that is restored from h, and whose log begins at pos.
func (h *Head) Restored(pos int64, now time.Time) *Manifest {
	m := h.Manifest.clone()
	m.End = pos
	m.Restorable = h.Time
	m.Restored = &Restoration{Pos: pos, Time: now.UnixMilli(), Declined: h.others}
	return m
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

// parseHeadKey is the reverse of headKey. The generation of any other key is -1.
func parseHeadKey(key string) (generation, pos int64) {
	var seq int64
	var random string
	_, err := fmt.Sscanf(key, headsDir+"%d-%d-%d-%s", &generation, &pos, &seq, &random)
	if err != nil || path.Ext(random) != "" {
		return -1, 0
	}
	return generation, pos
}

func generationOf(key string) int64 {
	generation, _ := parseHeadKey(key)
	return generation
}

// storeOf returns the store in a key below the directory of the broker.
func storeOf(key string) string {
	store, _, _ := strings.Cut(key, "/")
	return store
}

// newestFirst orders the heads of one store.
func newestFirst(a, b objectstore.Object) int {
	return strings.Compare(b.Key, a.Key)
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
	var h *Head
	switch i := slices.IndexFunc(heads, func(o objectstore.Object) bool { return o.Key == key }); {
	case key == "":
		h, err = r.chooseHead(ctx, heads, promotes)
	case i < 0:
		err = fmt.Errorf("%w: there is no head %s; the newest is %s", ErrNoHead, key, heads[0].Key)
	default:
		h, err = r.readHead(ctx, heads[i])
	}
	if err != nil {
		return nil, err
	}
	for i, o := range heads {
		if store := storeOf(o.Key); store != h.Manifest.Store && (i == 0 || store != storeOf(heads[i-1].Key)) {
			h.others = append(h.others, o.Key)
		}
	}
	return h, nil
}

// chooseHead returns the newest head of the only history that counts.
func (r remote) chooseHead(ctx context.Context, heads []objectstore.Object, promotes bool) (*Head, error) {
	tips, err := r.readTips(ctx, slices.Clone(heads), promotes)
	if err != nil {
		return nil, err
	}
	rivals := slices.DeleteFunc(slices.Clone(tips), func(h *Head) bool {
		return slices.ContainsFunc(tips, h.yieldsTo)
	})
	if len(rivals) == 1 {
		return rivals[0], nil
	}
	var choices []string
	for _, h := range tips {
		choices = append(choices, fmt.Sprintf("--head=%s (%s, %d MiB, %d messages ever)",
			h.Key, time.UnixMilli(h.Time).UTC().Format(time.RFC3339), h.Manifest.Sum().Bytes>>20, h.messages()))
	}
	return nil, fmt.Errorf("%d brokers of this name have written to %s: choose one of %s", len(tips), r.name(""), strings.Join(choices, ", "))
}

// messages returns the number of messages that the store of h has ever had.
func (h *Head) messages() int64 {
	all, _ := h.beyond(nil)
	return all.Messages
}

// yieldsTo reports whether h does not compete with another history: it is of a start on an empty disk that never got a
// message, or an operator has chosen the other since h was written.
func (h *Head) yieldsTo(other *Head) bool {
	restored := other.Manifest.Restored
	return h.messages() == 0 && other.messages() > 0 || restored != nil && slices.Contains(restored.Declined, h.Key)
}

// readTips reads the newest head of each history. It changes heads.
func (r remote) readTips(ctx context.Context, heads []objectstore.Object, promotes bool) (tips []*Head, err error) {
	for len(heads) > 0 {
		tip := heads[0]
		h, err := r.readHead(ctx, tip)
		if err != nil {
			if len(heads) > 1 {
				err = fmt.Errorf("%w; an earlier one is --head=%s", err, heads[1].Key)
			}
			return nil, err
		}
		m := h.Manifest
		heads = slices.DeleteFunc(heads[1:], func(o objectstore.Object) bool {
			key, sameStore := strings.CutPrefix(o.Key, m.Store+"/")
			generation, pos := parseHeadKey(key)
			// Earlier releases have not recorded what a promotion inherited.
			unrecorded := m.Inherited == nil && generation < m.Generation && pos <= m.End && !o.Modified.After(tip.Modified)
			return sameStore && (m.knows(key) || promotes && (m.covers(key) || unrecorded))
		})
		tips = append(tips, h)
	}
	return tips, nil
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
	slices.SortFunc(heads, newestFirst)
	return heads, nil
}

func (r remote) readHead(ctx context.Context, o objectstore.Object) (*Head, error) {
	var h *Head
	err := r.getChecked(ctx, o.Key, min(o.Size, maxSpan), func(b []byte) (err error) {
		h, err = parseHead(b)
		return err
	})
	if err != nil {
		return nil, err
	}
	h.Key = o.Key
	return h, nil
}
