package engine

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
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
	Consumers []consumerRow `json:"consumers"`
}

type consumerRow struct {
	consumerKey
	Next int64 `json:"next"`
}

const consumersVersion = 1

// consumers is the content of that file.
type consumers struct {
	mu      sync.Mutex // held over its write, and over a trim
	offsets consumerOffsets
	err     error // it could not be read
}

// withConsumers calls f with a copy of the offsets, and saves its changes.
func (s *Store) withConsumers(f func(consumerOffsets) error) error {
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

	offsets := maps.Clone(c.offsets)
	if err := f(offsets); err != nil || maps.Equal(offsets, c.offsets) {
		return err
	}
	if err := offsets.save(s.o.FS, s.o.Dir); err != nil {
		return s.o.spaceFor(err)
	}
	c.offsets = offsets
	return nil
}

// recoverConsumers loads the offsets. If the log has lost its end, it moves them back before new messages get them.
// A file that cannot be read stops only consumers.
func (s *Store) recoverConsumers() error {
	s.consumers.offsets, s.consumers.err = loadConsumers(s.o.FS, s.o.Dir)
	if len(s.consumers.offsets) == 0 {
		return nil
	}
	return s.withConsumers(func(offsets consumerOffsets) error {
		for k, next := range offsets {
			if _, high, _ := s.QueueRange(k.Topic, k.Queue); next > high {
				s.o.Logger.Warn("consumer moved back to the end of its queue",
					"consumer", k.Name, "topic", k.Topic, "queue", k.Queue, "from", next, "to", high)
				offsets[k] = high
			}
		}
		return nil
	})
}

func loadConsumers(fsys vfs.FS, root string) (consumerOffsets, error) {
	name := path.Join(root, consumersName)
	b, err := vfs.ReadFile(fsys, name)
	if errors.Is(err, fs.ErrNotExist) {
		return consumerOffsets{}, nil
	}
	if err != nil {
		return nil, err
	}

	var file consumersFile
	if body, ok := vfs.Unseal(b); !ok || json.Unmarshal(body, &file) != nil {
		return nil, &CorruptionError{Path: name, What: "restore it, or remove it to consume all messages again; then reopen the store"}
	}
	if file.Version > consumersVersion {
		return nil, &VersionError{Path: name, Have: file.Version, Know: consumersVersion}
	}
	offsets := consumerOffsets{}
	for _, row := range file.Consumers {
		offsets[row.consumerKey] = row.Next
	}
	return offsets, nil
}

func (offsets consumerOffsets) save(fsys vfs.FS, root string) error {
	file := consumersFile{Version: consumersVersion}
	for k, next := range offsets {
		file.Consumers = append(file.Consumers, consumerRow{k, next})
	}
	body, err := json.Marshal(file)
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(fsys, path.Join(root, consumersName), vfs.Seal(body))
}
