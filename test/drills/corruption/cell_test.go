//go:build drills

package corruption

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"rmq/internal/base/vfs"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/fault"
)

// The states in which damage meets a node.
const (
	stopped = "stopped"
	killed  = "killed"
	running = "running"
)

// cell is one experiment.
type cell struct {
	victim string // a role; or pair, partners or group, which are all nodes
	state  string
	file   string // its kind, see kinds; anyFile draws file and damage for each node
	damage string // a fault.Damage, in the log perhaps with a place: flip-body. With -same it hits all copies alike
}

const (
	anyFile     = "any"
	noDamage    = "none" // the control: the judge must find nothing
	lastSegment = "commitlog/last"
	mixedRuns   = 20 // of anyFile, in each state
)

var segments = []string{"commitlog/oldest", "commitlog/middle", lastSegment}

func (c cell) String() string {
	return strings.Join([]string{c.victim, c.state, c.file, c.damage}, ",")
}

func parseCell(name string) cell {
	f := strings.Split(name, ",")
	c := cell{victim: f[0], state: f[1], file: f[2], damage: f[3]}
	if c.file == anyFile {
		c.damage = anyFile
	}
	return c
}

func (c cell) inLog() bool { return slices.Contains(segments, c.file) }

func (c cell) allNodes() bool {
	return c.victim == "pair" || c.victim == "group" || c.victim == "partners"
}

// cells lists the cells of the lane's topology. The kinds of files are those that its stores have.
func (l *lane) cells() (all []cell) {
	for _, victim := range l.top.victims {
		for _, state := range []string{stopped, killed, running} {
			add := func(file, damage string) { all = append(all, cell{victim, state, file, damage}) }
			add(noDamage, noDamage)
			if (cell{victim: victim}).allNodes() {
				for i := range mixedRuns {
					add(anyFile, fmt.Sprint(i))
				}
				for _, file := range segments {
					for _, damage := range l.damagesOf(file) {
						add(file, damage)
						add(file, damage+"-same")
					}
				}
				continue
			}
			for _, file := range l.kindsIn(state) {
				for _, damage := range l.damagesOf(file) {
					add(file, damage)
				}
			}
		}
	}
	return all
}

// kindsIn returns the kinds of files that any node has in a state.
func (l *lane) kindsIn(state string) []string {
	all := map[string][]string{}
	for name, im := range l.images {
		for _, files := range im.stores {
			if name == state || state == running {
				maps.Copy(all, kinds(files))
			}
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// damagesOf returns what can happen to a kind of file.
func (l *lane) damagesOf(file string) (all []string) {
	for _, d := range fault.Damages {
		all = append(all, string(d))
	}
	if !slices.Contains(segments, file) {
		return all
	}
	all = append(all, "flip-size", "flip-header", "flip-body", "flip-properties", "flip-metadata")
	if l.Spec.Mode().Format() != "" {
		all = append(all, "flip-frame")
	}
	if file == lastSegment {
		all = append(all, "flip-end", "zeroed-end", "truncated-end", "eio-end", "misplaced-beyond", "eio-beyond")
	}
	return all
}

// The parts of a path that do not make another kind of file.
var sameKind = []struct {
	part *regexp.Regexp
	with string
}{
	{regexp.MustCompile(`^raft-n\d/`), ""},
	{regexp.MustCompile(`^consumequeue/` + tablesTopic + `/.*`), "consumequeue/TABLES"},
	{regexp.MustCompile(`^consumequeue/.*/.*`), "consumequeue/TOPIC"},
	{regexp.MustCompile(`^config/.*\.bak$`), "config/NAME.bak"},
	{regexp.MustCompile(`/\d[\d-]*`), "/N"},
}

// kinds sorts the files of a store by their kind.
func kinds(files store) map[string][]string {
	all := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		kind := name
		for _, same := range sameKind {
			kind = same.part.ReplaceAllString(kind, same.with)
		}
		all[kind] = append(all[kind], name)
	}

	const log = "commitlog/N"
	used := slices.DeleteFunc(all[log], func(name string) bool { return isZero(files[name]) })
	delete(all, log)
	all[segments[0]] = used[:1]
	all[segments[1]] = used[1 : len(used)-1]
	all[lastSegment] = used[len(used)-1:]
	return all
}

func isZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

// blow is the damage of one file.
type blow struct {
	node     *cluster.Node
	name     string // below the store
	damage   fault.Damage
	at       int
	was, now []byte
}

// plan draws the damage of the cell for the stores as they are. It returns none if the damage cannot change the file.
func (x *run) plan(stores []store) (all []*blow) {
	damage, same := strings.CutSuffix(x.damage, "-same")
	seed := x.rng.Uint64()
	for i, n := range x.Nodes {
		if n != x.victim && !x.allNodes() {
			continue
		}
		if same {
			x.source.Seed(seed, 0)
		}
		var b *blow
		for try := 0; b == nil && try < 20; try++ {
			file := x.file
			if file == anyFile {
				file = pick(x, x.kindsIn(x.state))
				damage = pick(x, x.damagesOf(file))
			}
			b = x.draw(i, stores[i], file, damage)
		}
		if b == nil {
			return nil
		}
		all = append(all, b)
	}
	return all
}

func pick[T any](x *run, from []T) T { return from[x.rng.IntN(len(from))] }

// draw draws damage for a kind of file of node i; nil if it changes nothing.
func (x *run) draw(i int, files store, kind, damage string) *blow {
	names := kinds(files)[kind]
	if len(names) == 0 {
		return nil
	}
	d, place, _ := strings.Cut(damage, "-")
	b := &blow{node: x.Nodes[i], name: pick(x, names), damage: fault.Damage(d)}
	b.was = files[b.name]
	b.at = fault.Place(b.was, x.rng)
	if place != "" {
		if b.at = x.placeIn(b.name, b.was, place); b.at < 0 {
			return nil
		}
	}

	other := files[kinds(files)[segments[0]][0]]
	if b.damage == fault.Older {
		var found bool
		if other, found = pick(x, x.image.earlier)[i][b.name]; !found {
			return nil
		}
	}
	b.now = b.damage.Apply(b.was, b.at, other, x.rng)
	switch {
	case b.damage == fault.Unreadable && len(b.was) > 0:
	case b.now != nil && bytes.Equal(b.now, b.was):
		return nil
	}
	return b
}

// placeIn draws the offset of a part of a record in a segment; -1 if it has none.
func (x *run) placeIn(name string, segment []byte, place string) int {
	all := recordsIn(name, segment)
	if place == "beyond" { // the first page without records
		if at := len(bytes.TrimRight(segment, "\x00"))/fault.PageBytes*fault.PageBytes + fault.PageBytes; at < len(segment) {
			return at
		}
		return -1
	}
	if place != "end" {
		all = slices.DeleteFunc(all, func(r record) bool { return (r.topic == tablesTopic) != (place == "metadata") })
	}
	if len(all) == 0 {
		return -1
	}
	r := pick(x, all)
	if place == "end" {
		r = all[len(all)-1]
	}

	const frameHeader, header = 64, 88
	from, to := 0, len(r.bytes)
	switch place {
	case "frame":
		from, to = -frameHeader, 0
	case "size":
		to = 4
	case "header":
		from, to = 4, header
	case "body":
		from, to = header, header+len(r.body)
	case "properties":
		from = header + len(r.body)
	}
	return int(r.pos%segmentBytes) + from + x.rng.IntN(to-from)
}

// strike does the damage.
func (x *run) strike(b *blow) error {
	name := filepath.Join(b.node.Store, b.name)
	x.note("%s of %s: %s at %d, %d bytes become %d", b.name, b.node.ID, b.damage, b.at, len(b.was), len(b.now))
	if b.damage != fault.Unreadable {
		return fault.Overwrite(vfs.OS, name, b.was, b.now)
	}
	b.node.Faults = true
	rule := fmt.Sprintf("read %s sector=%d err=EIO\n", name, b.at)
	if err := os.WriteFile(rulesOf(b.node)+".new", []byte(rule), 0o644); err != nil {
		return err
	}
	return os.Rename(rulesOf(b.node)+".new", rulesOf(b.node))
}

// hits reports whether the damage changes or hides a byte of the record.
func (b *blow) hits(r *record) bool {
	if !strings.HasSuffix(b.name, segmentName(r.pos)) {
		return false
	}
	from := int(r.pos % segmentBytes)
	if b.damage == fault.Unreadable {
		page := b.at - b.at%fault.PageBytes
		return from < page+fault.PageBytes && page < from+len(r.bytes)
	}
	return !bytes.HasPrefix(b.now[min(from, len(b.now)):], r.bytes)
}
