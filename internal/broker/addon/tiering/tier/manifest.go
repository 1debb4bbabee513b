package tier

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"sort"
	"strings"
	"time"
)

// formatVersion is that of the manifest, and of all objects.
const formatVersion = 1

// Manifest names what a store has in its bucket. A published one is never changed.
type Manifest struct {
	Version int    `json:"formatVersion"`
	Store   string `json:"store"` // the random name of its directory in the bucket
	Seq     int64  `json:"seq"`   // counts the commits
	// Generation is the term of the leader or the number of promotions, plus Base. Base keeps it from falling when the terms begin again, after a
	// restore or a conversion.
	Generation int64 `json:"generation"`
	Base       int64 `json:"base,omitempty"`

	End        int64 `json:"end"`                  // the log before this position is uploaded
	Restorable int64 `json:"restorable,omitempty"` // a head has all that was acknowledged before this time, in ms

	Chains []Chain   `json:"chains,omitempty"`
	Heads  []Mention `json:"heads,omitempty"` // each is committed before it is written, so an unknown one is a twin's
	Trash  []Mention `json:"trash,omitempty"` // what has expired, and older heads may still name

	// Amended is the last commit that brought messages back or gave them up. First offsets from before it are stale.
	Amended int64 `json:"amended,omitempty"`
	// Inherited has a position for each generation that a promotion has ended. This history has its messages up to there.
	Inherited map[int64]int64 `json:"inherited,omitempty"`
	Restored  *Restoration    `json:"restored,omitempty"` // the last one
}

// Restoration records a restore, so that every node learns of it.
type Restoration struct {
	Pos  int64 `json:"pos"`  // at which the new log begins
	Time int64 `json:"time"` // ms
	// Declined has the newest head of each other store of this broker name, against which the operator has decided.
	Declined []string `json:"declined,omitempty"`
}

// Chain has the objects of one class of retention, oldest first.
type Chain struct {
	Class   string `json:"class"`
	Closed  bool   `json:"closed,omitempty"` // it has a part that was missing or corrupt, and gets no page
	Lists   []Ref  `json:"lists,omitempty"`
	Objects []Ref  `json:"objects,omitempty"`
}

// Ref names an object, a page or a list, and sums up the objects below it.
type Ref struct {
	Key    string `json:"key"`  // relative to the directory of the store
	From   int64  `json:"from"` // the range of the log
	To     int64  `json:"to"`
	Oldest int64  `json:"oldest"` // store times, in ms
	Newest int64  `json:"newest"`
	Bytes  int64  `json:"bytes"`

	Dir        Span  `json:"dir"`
	IndexBytes int64 `json:"indexBytes,omitempty"` // of an object
	Keeper     *Run  `json:"keeper,omitempty"`     // of a page: the run that was last found to expire last
}

// Span is a part of an object, with its CRC-32C.
type Span struct {
	Off int64  `json:"off"`
	Len int64  `json:"len"`
	Sum uint32 `json:"sum"`
}

// Mention is a key that the manifest lists for a while.
type Mention struct {
	Key  string `json:"key"`
	Seq  int64  `json:"seq"`            // of the commit that added it
	Page *Ref   `json:"page,omitempty"` // set for what may be revived; the objects of a page go with it
}

// storesDir has a marker for each store of a broker, so that a restore finds them without listing all objects.
const storesDir = "stores/"

// The directories below that of a store.
const (
	dataDir  = "data/"
	pagesDir = "pages/"
	listsDir = "lists/"
	headsDir = "heads/"
)

// ParseManifest reads the text of the table. It returns nil for a table without a manifest.
func ParseManifest(text []byte) (*Manifest, error) {
	m := new(Manifest)
	if err := json.Unmarshal(text, m); err != nil {
		return nil, fmt.Errorf("the manifest of the bucket: %w", err)
	}
	if m.Version > formatVersion {
		return nil, fmt.Errorf("the manifest of the bucket has format %d, this version reads up to %d: upgrade it", m.Version, formatVersion)
	}
	if m.Store == "" {
		return nil, nil
	}
	return m, nil
}

// Encode returns the text of the table.
func (m *Manifest) Encode() []byte {
	return mustJSON(m)
}

func mustJSON(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic("BUG: metadata of the bucket cannot be encoded: " + err.Error())
	}
	return text
}

// clone returns a copy whose slices may be changed.
func (m *Manifest) clone() *Manifest {
	c := *m
	c.Heads = slices.Clone(m.Heads)
	c.Trash = slices.Clone(m.Trash)
	c.Inherited = maps.Clone(m.Inherited)
	c.Chains = slices.Clone(m.Chains)
	for i, chain := range c.Chains {
		c.Chains[i].Lists = slices.Clone(chain.Lists)
		c.Chains[i].Objects = slices.Clone(chain.Objects)
	}
	return &c
}

// chain returns the first open chain of a class, which it adds if it is missing. A chain keeps its number for ever.
func (m *Manifest) chain(class string) *Chain {
	i := slices.IndexFunc(m.Chains, func(c Chain) bool { return c.Class == class && !c.Closed })
	if i < 0 {
		i = len(m.Chains)
		m.Chains = append(m.Chains, Chain{Class: class})
	}
	return &m.Chains[i]
}

// Sum returns the totals of all objects. From is End if there are none.
func (m *Manifest) Sum() Ref {
	var refs []Ref
	for _, c := range m.Chains {
		refs = slices.Concat(refs, c.Lists, c.Objects)
	}
	if len(refs) == 0 {
		return Ref{From: m.End, To: m.End}
	}
	return sumOf(refs)
}

// sumOf returns a Ref without a key that covers refs, which is not empty.
func sumOf(refs []Ref) Ref {
	sum := Ref{From: refs[0].From, Oldest: refs[0].Oldest}
	for _, r := range refs {
		sum.From = min(sum.From, r.From)
		sum.To = max(sum.To, r.To)
		sum.Oldest = min(sum.Oldest, r.Oldest)
		sum.Newest = max(sum.Newest, r.Newest)
		sum.Bytes += r.Bytes
	}
	return sum
}

// newKey returns a key that no other process uses. Keys sort by position.
func newKey(dir, class string, from, to, generation int64) string {
	return fmt.Sprintf("%s%s/%020d-%d-%d-%s", dir, class, from, to, generation, randomName())
}

// parseKey is the reverse of newKey.
func parseKey(key string) (from, to, generation int64, ok bool) {
	_, err := fmt.Sscanf(path.Base(key), "%d-%d-%d-", &from, &to, &generation)
	return from, to, generation, err == nil
}

// classIn returns the class in the key of an object, a page or a list.
func classIn(key string) string {
	return path.Base(path.Dir(key))
}

// randomName has 80 bits.
func randomName() string {
	return strings.ToLower(rand.Text()[:16])
}

// retentionClass has the topics that are kept for up to some time.
type retentionClass struct {
	name    string
	longest time.Duration
}

var classes = [...]retentionClass{
	{"1d", day}, {"7d", 7 * day}, {"30d", 30 * day}, {"90d", 90 * day}, {"366d", 366 * day}, {"longer", math.MaxInt64},
}

const day = 24 * time.Hour

// rankOf rounds a retention up to the number of its class, so that the topics in one object expire at similar times.
func rankOf(retention time.Duration) int {
	return sort.Search(len(classes), func(i int) bool { return retention <= classes[i].longest })
}
