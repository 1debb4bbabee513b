package lite

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
)

// checkLinks bounds the links that one Check reads, to a second or two. A reader verifies each link that it uses, so
// damage in the others is found then.
const checkLinks = 1 << 19

// Check reads the files of the index by their names, and has [Index.Run] write the damaged ones again. It returns 1 if
// there are any, else 0.
func (x *Index) Check() (damaged int, err error) {
	err = x.checkChains()
	if errors.Is(err, errDamaged) {
		return 1, nil
	}

	x.saving.Lock()
	defer x.saving.Unlock()
	if x.synced == 0 || x.resave.Load() {
		return 0, err // there is no snapshot
	}
	if bad := x.checkSnapshot(); bad != nil {
		x.o.Logger.Warn("the saved index of lite topics is corrupt or missing, and is written again",
			"topic", x.o.Topic, "file", x.snapshotPath(), "why", bad)
		x.resave.Store(true)
		x.Arrive()
		return 1, err
	}
	return 0, err
}

// checkChains walks back through the lite topics, from a random one on.
func (x *Index) checkChains() error {
	x.mu.RLock()
	live := x.links
	n := x.table.n
	x.mu.RUnlock()
	if n == 0 {
		return nil
	}

	// The open files of the index may have been removed or replaced, so open them again.
	live.mu.RLock()
	written := live.written
	live.mu.RUnlock()
	files := newLinks(x.o.FS, x.o.Dir, x.o.LinksPerFile, written)
	files.uncached = true
	defer func() {
		_ = files.close() // they were only read
	}()

	left := checkLinks
	for i, first := 0, rand.IntN(n); i < n && left > 0; i++ {
		c, ok := x.chainAt((first+i)%n, live)
		for at := c.last; ok && at >= c.low && left > 0; left-- {
			from := files
			if at >= written {
				from = live
			}
			l, err := from.at(c.id, at)
			if err != nil {
				return x.checkFailed(&c, err)
			}
			at = l.prev
		}
	}
	return nil
}

// chainAt returns the lite topic at a place of the table, unless the index has begun again and has other links.
func (x *Index) chainAt(place int, links *links) (c chain, ok bool) {
	c.low, _, _ = x.o.Store.QueueRange(x.o.Topic, Queue)
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.links != links || place >= x.table.n {
		return c, false
	}
	c.entry = *x.table.at(place)
	c.links = links
	return c, true
}

// checkFailed returns the error of a walk, or nil if retention or a rebuild has taken its files away.
func (x *Index) checkFailed(c *chain, err error) error {
	if now, same := x.chainAt(0, c.links); !same || now.low != c.low || errors.Is(err, os.ErrClosed) {
		return nil
	}
	x.noteDamage(c, err)
	return err
}

// checkSnapshot verifies the checksum of the snapshot without decoding it.
func (x *Index) checkSnapshot() error {
	f, err := x.o.FS.OpenFile(x.snapshotPath(), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer func() {
		_ = f.Close() // it was only read
	}()
	_ = f.DropCache(0, 0) // at worst the cache answers
	info, err := f.Stat()
	if err != nil {
		return err
	}

	file := io.NewSectionReader(f, 0, info.Size())
	sum := crc32.New(castagnoli)
	var want uint32
	n, err := io.CopyN(sum, file, info.Size()-crc32.Size)
	if err == nil {
		err = binary.Read(file, binary.LittleEndian, &want)
	}
	if err == nil && (want != sum.Sum32() || n == 0) {
		err = fmt.Errorf("%w: the snapshot has a wrong checksum", errDamaged)
	}
	return err
}
