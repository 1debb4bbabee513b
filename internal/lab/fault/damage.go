package fault

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"

	"rmq/internal/base/vfs"
)

// Damage is a kind of corruption of one file.
type Damage string

// The kinds of damage.
const (
	Flip       Damage = "flip"      // one bit
	Zeroed     Damage = "zeroed"    // a page of zeros
	Misplaced  Damage = "misplaced" // the page of another place
	Truncated  Damage = "truncated"
	Deleted    Damage = "deleted"
	Older      Damage = "older" // an earlier version of the file
	Unreadable Damage = "eio"   // a bad sector; it takes a rule of vfstest, and changes no byte
)

// Damages are all kinds.
var Damages = []Damage{Flip, Zeroed, Misplaced, Truncated, Deleted, Older, Unreadable}

// PageBytes is the size of the pages that damage hits.
const PageBytes = 4096

// Place draws the offset of a byte that is not zero, because most files of a store are sparse. It returns 0 if b has
// none.
func Place(b []byte, rng *rand.Rand) int {
	used := len(b) - bytes.Count(b, []byte{0})
	if used == 0 {
		return 0
	}
	n := rng.IntN(used)
	return slices.IndexFunc(b, func(c byte) bool {
		if c != 0 {
			n--
		}
		return n < 0
	})
}

// Apply returns the content b after damage at the offset at; nil if the file is gone. other is the earlier version for
// [Older]. For [Misplaced] it supplies the page if b has only one.
func (d Damage) Apply(b []byte, at int, other []byte, rng *rand.Rand) []byte {
	out := append([]byte{}, b...)
	begin := at - at%PageBytes
	page := out[begin:min(begin+PageBytes, len(out))]
	switch d {
	case Flip:
		if len(out) > 0 {
			out[at] ^= 1 << rng.IntN(8)
		}
	case Zeroed:
		clear(page)
	case Misplaced:
		clear(page)
		source := out
		if len(out) == bytes.Count(out, []byte{0}) {
			source = other
		}
		from := Place(source, rng)
		copy(page, source[from-from%PageBytes:])
	case Truncated:
		out = out[:at]
	case Deleted:
		return nil
	case Older:
		return append([]byte{}, other...)
	case Unreadable:
	}
	return out
}

// Overwrite changes a file from the content was to now in place, as a disk does; nil removes it. It leaves the other
// pages alone, since the owner of the file may be writing them.
func Overwrite(fsys vfs.FS, name string, was, now []byte) error {
	if now == nil {
		return fsys.Remove(name)
	}
	f, err := fsys.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	for at := 0; at < len(now) && err == nil; at += PageBytes {
		page := now[at:min(at+PageBytes, len(now))]
		if !bytes.HasPrefix(was[min(at, len(was)):], page) {
			_, err = f.WriteAt(page, int64(at))
		}
	}
	if err == nil && len(now) < len(was) {
		err = f.Truncate(int64(len(now)))
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("damage %s: %w", name, err)
	}
	return nil
}
