package engine

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"sync"

	"rmq/internal/base/vfs"
)

// consumersName is the file in the root with the offset of each [Consumer]. It is not in rmq/, because it cannot be rebuilt.
const consumersName = "consumers"

type consumerKey struct {
	Name  string `json:"name"`
	Topic string `json:"topic"`
	Queue int32  `json:"queue"`
}

// consumerOffsets has the committed offset of each consumer.
type consumerOffsets map[consumerKey]int64

// consumersFile is the JSON of that file, which follows a line with its checksum.
type consumersFile struct {
	Version   int           `json:"version"`
	Journal   uint64        `json:"journal,omitempty"` // the id in the lines of the journal that belong to this file
	Consumers []consumerRow `json:"consumers"`
}

type consumerRow struct {
	consumerKey
	Next int64 `json:"next"`
}

const consumersVersion = 1

// consumers is the content of that file and its journal.
type consumers struct {
	mu      sync.Mutex // held over their writes, and over a trim
	offsets consumerOffsets
	journal consumerJournal
	err     error // they could not be read
}

// withConsumers calls f under the lock of the offsets.
func (s *Store) withConsumers(f func(c *consumers) error) error {
	if err := s.beginChange(); err != nil {
		return err
	}
	defer s.endChange()
	c := &s.consumers
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return c.err
	}
	return f(c)
}

// removedConsumer is the offset with which a consumer is removed.
const removedConsumer = -1

func (offsets consumerOffsets) apply(row consumerRow) {
	if row.Next == removedConsumer {
		delete(offsets, row.consumerKey)
	} else {
		offsets[row.consumerKey] = row.Next
	}
}

// setConsumer saves one offset. Called inside withConsumers.
func (s *Store) setConsumer(row consumerRow) error {
	c := &s.consumers
	if old, ok := c.offsets[row.consumerKey]; ok && old == row.Next || !ok && row.Next == removedConsumer {
		return nil
	}
	if !c.journal.takesMore(len(c.offsets)) {
		next := maps.Clone(c.offsets)
		next.apply(row)
		return s.replaceConsumers(next)
	}
	if err := c.journal.append(s.o.FS, s.o.Dir, row); err != nil {
		return s.o.spaceFor(err)
	}
	c.offsets.apply(row)
	return nil
}

// replaceConsumers saves all offsets, and begins a new journal. Called with their lock held.
func (s *Store) replaceConsumers(offsets consumerOffsets) error {
	c := &s.consumers
	c.journal = consumerJournal{} // after an error it is not known which file the disk has
	id := rand.Uint64()>>12 | 1   // exact as a number of JSON
	if err := offsets.save(s.o.FS, s.o.Dir, id); err != nil {
		return s.o.spaceFor(err)
	}
	c.offsets = offsets
	c.journal.id = id
	_ = s.o.FS.Remove(path.Join(s.o.Dir, consumerJournalName)) // if it stays, its lines have another id
	return nil
}

// closeConsumers moves the journal into the file, which is all that release 1.0 reads.
func (s *Store) closeConsumers() {
	c := &s.consumers
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil && c.journal.size > 0 {
		_ = s.replaceConsumers(c.offsets) // the journal stays valid otherwise
	}
}

// recoverConsumers loads the offsets. If the log has lost its end, it moves them back before new messages get them.
// A file that cannot be read stops only consumers.
func (s *Store) recoverConsumers() error {
	c := &s.consumers
	if c.offsets, c.journal.id, c.err = loadConsumers(s.o.FS, s.o.Dir); c.err == nil {
		c.err = c.journal.replay(s.o.FS, s.o.Dir, c.offsets)
	}
	if c.err != nil || len(c.offsets) == 0 {
		return nil //nolint:nilerr // see above
	}
	return s.withConsumers(func(c *consumers) error {
		offsets := maps.Clone(c.offsets)
		for k, next := range offsets {
			if _, high, _ := s.QueueRange(k.Topic, k.Queue); next > high {
				s.o.Logger.Warn("consumer moved back to the end of its queue",
					"consumer", k.Name, "topic", k.Topic, "queue", k.Queue, "from", next, "to", high)
				offsets[k] = high
			}
		}
		if maps.Equal(offsets, c.offsets) {
			return nil
		}
		return s.replaceConsumers(offsets)
	})
}

func loadConsumers(fsys vfs.FS, root string) (_ consumerOffsets, journal uint64, _ error) {
	name := path.Join(root, consumersName)
	b, err := vfs.ReadFile(fsys, name)
	if errors.Is(err, fs.ErrNotExist) {
		return consumerOffsets{}, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}

	var file consumersFile
	if body, ok := vfs.Unseal(b); !ok || json.Unmarshal(body, &file) != nil {
		return nil, 0, &CorruptionError{Path: name, What: "restore it, or remove it to consume all messages again; then reopen the store"}
	}
	if file.Version > consumersVersion {
		return nil, 0, &VersionError{Path: name, Have: file.Version, Know: consumersVersion}
	}
	offsets := consumerOffsets{}
	for _, row := range file.Consumers {
		offsets[row.consumerKey] = row.Next
	}
	return offsets, file.Journal, nil
}

func (offsets consumerOffsets) save(fsys vfs.FS, root string, journal uint64) error {
	file := consumersFile{Version: consumersVersion, Journal: journal}
	for k, next := range offsets {
		file.Consumers = append(file.Consumers, consumerRow{k, next})
	}
	body, err := json.Marshal(file)
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(fsys, path.Join(root, consumersName), vfs.Seal(body))
}
