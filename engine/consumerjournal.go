package engine

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"

	"rmq/internal/base/vfs"
)

// consumerJournalName is the file with the changes since the offsets were last saved whole. So a commit costs the same beside
// any number of consumers.
const consumerJournalName = "consumers.journal"

// consumerJournal is the state of that file.
type consumerJournal struct {
	id    uint64 // 0: the file of the offsets names no journal
	size  int64  // of its sound lines
	lines int
}

// journalLine is the JSON of a line, which follows its checksum and a space.
type journalLine struct {
	Journal uint64 `json:"journal"`
	consumerRow
}

// takesMore reports whether a change is appended. Once it has more lines than there are consumers, saving them whole costs no more.
func (j *consumerJournal) takesMore(consumers int) bool {
	const usualLines = 1024
	return j.id != 0 && j.lines < max(consumers, usualLines)
}

func (j *consumerJournal) append(fsys vfs.FS, root string, row consumerRow) error {
	body, err := json.Marshal(journalLine{j.id, row})
	if err != nil {
		return err
	}
	line := append(bytes.Replace(vfs.Seal(body), []byte("\n"), []byte(" "), 1), '\n')
	flag := os.O_RDWR
	if j.size == 0 {
		flag |= os.O_CREATE | os.O_TRUNC
	}
	f, err := fsys.OpenFile(path.Join(root, consumerJournalName), flag, vfs.FileMode)
	if err == nil {
		if _, err = f.WriteAt(line, j.size); err == nil {
			err = f.Sync()
		}
		err = errors.Join(err, f.Close())
	}
	if err == nil && j.size == 0 {
		err = fsys.SyncDir(root)
	}
	if err != nil {
		j.id = 0 // a failed sync may have dropped earlier lines, so the next change saves all offsets
		return err
	}
	j.size += int64(len(line))
	j.lines++
	return nil
}

// replay applies the journal to the offsets. Its last line may be torn, because that commit had not returned.
func (j *consumerJournal) replay(fsys vfs.FS, root string, offsets consumerOffsets) error {
	name := path.Join(root, consumerJournalName)
	b, err := vfs.ReadFile(fsys, name)
	if errors.Is(err, fs.ErrNotExist) || j.id == 0 {
		return nil
	}
	torn := false
	for text := range bytes.Lines(b) {
		var line journalLine
		text, whole := bytes.CutSuffix(text, []byte("\n"))
		body, sound := vfs.Unseal(bytes.Replace(text, []byte(" "), []byte("\n"), 1))
		switch {
		case !whole || !sound || json.Unmarshal(body, &line) != nil:
			torn = true
		case line.Journal != j.id:
			return nil
		case torn:
			return &CorruptionError{Path: name, What: "remove it to consume the latest messages again; then reopen the store"}
		default:
			offsets.apply(line.consumerRow)
			j.size += int64(len(text)) + 1
			j.lines++
		}
	}
	return err
}
