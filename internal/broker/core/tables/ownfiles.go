package tables

import (
	"bytes"
	"encoding/json"
	"errors"
	"hash/crc32"
	"log/slog"
	"path"
	"sync"

	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/names"
	"rmq/internal/disk/bakfile"
)

// OwnFiles keeps the files below config that are no copies of a table in the log. Each has a checksum, and the copy
// from which it is repaired is its .bak, or the memory of the running broker. Safe for concurrent use.
type OwnFiles struct {
	Fs  vfs.FS
	Log *slog.Logger

	mu    sync.Mutex        // held over the I/O
	Texts map[string][]byte // as last read or written, by path
}

// The checksum of such a file is its last line, with a space or a tab for each bit. Earlier releases read these
// documents as arrays and maps, which have no room for another member, and drop white space when they save them.
const sumBits = 32

// EditOwn is the way to edit such a file.
const EditOwn = "to keep an edit, stop the broker and delete the blank last line of the edited file"

// SumLine returns the line with the checksum of a document. It covers the name of the file too.
func SumLine(file string, doc []byte) []byte {
	sum := crc32.Update(crc32.ChecksumIEEE([]byte(path.Base(file))), crc32.IEEETable, doc)
	line := []byte{'\n'}
	for bit := sumBits - 1; bit >= 0; bit-- {
		line = append(line, " \t"[sum>>bit&1])
	}
	return append(line, '\n')
}

// withSum returns the text of a file that has a document.
func withSum(file string, doc []byte) []byte {
	return append(bytes.Clone(doc), SumLine(file, doc)...)
}

// SplitSum separates a document from the line with its checksum, which is nil if there is none.
func SplitSum(text []byte) (doc, line []byte) {
	at := len(text) - sumBits - 2
	if at < 0 || text[at] != '\n' || string(bytes.TrimLeft(text[at+1:], " \t")) != "\n" {
		return text, nil
	}
	return text[:at], text[at:]
}

// ParseOwn gives parse the document in a file, or else that in its .bak. It returns the file that parse has accepted,
// nil if there is none, and notes the reasons in the others.
func ParseOwn(file, backup *ConfigFile, parse func(doc []byte) error) *ConfigFile {
	for _, f := range []*ConfigFile{file, backup} {
		doc, line := SplitSum(f.Text)
		if f.Err == nil && line != nil && !bytes.Equal(line, SumLine(file.Path, doc)) {
			f.Err = ErrChecksum
		}
	}
	for _, f := range []*ConfigFile{file, backup} {
		if f.Err == nil {
			doc, _ := SplitSum(f.Text)
			if f.Err = parse(doc); f.Err == nil {
				return f
			}
		}
	}
	return nil
}

// Load gives parse the document in a file or its .bak, and repairs one from the other. Without a document it returns nil
// and does not call parse. If neither can be used, it sets both aside and returns why.
func (o *OwnFiles) Load(name string, parse func(doc []byte) error) error {
	o.mu.Lock()
	defer o.mu.Unlock()

	file, backup := ReadWithBackup(o.Fs, name)
	good := ParseOwn(&file, &backup, parse)
	if good == nil {
		err := errors.Join(file.Refusal(EditOwn), backup.Refusal(EditOwn))
		if err != nil {
			// The caller goes on without the document, and logs that.
			_ = o.Fs.Rename(file.Path, file.Path+".broken")
			_ = o.Fs.Rename(backup.Path, backup.Path+".broken")
		}
		return err
	}

	o.Texts[name] = good.Text
	_, _ = o.repair(file, backup, good.Path) // check tries again
	return nil
}

// Save writes a document with its checksum.
func (o *OwnFiles) Save(name string, doc []byte) error {
	return o.SaveText(name, withSum(name, doc))
}

// SaveText writes a file that has a checksum already.
func (o *OwnFiles) SaveText(name string, text []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.Texts, name) // after a failure the file has either text
	err := o.write(name, text)
	if err == nil {
		o.Texts[name] = text
	}
	return err
}

// Watch makes check compare a file with text.
func (o *OwnFiles) Watch(name string, text []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.Texts[name] = text
}

// write replaces a file. Called with mu held.
func (o *OwnFiles) write(name string, text []byte) error {
	save := bakfile.Save
	switch path.Base(name) {
	case names.OnlineName + ".json", names.TimerCheckName:
		// These change all the time, and the version before does nearly as well.
		return save(o.Fs, name, text)
	case names.KeptChangesName:
		save = bakfile.SaveSecret
	}

	// The second save makes the .bak a full copy.
	if err := save(o.Fs, name, text); err != nil {
		return err
	}
	return save(o.Fs, name, text)
}

// Check reads all files, and writes those again that have changed. It returns their number.
func (o *OwnFiles) Check() (repaired int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, text := range o.Texts {
		file, backup := ReadWithBackup(o.Fs, name)
		if file.Err == nil && !bytes.Equal(file.Text, text) {
			file.Err = ErrChecksum
		}
		if path.Base(name) == names.TimerCheckName {
			backup = ConfigFile{} // no broker reads it
		} else {
			ParseOwn(&ConfigFile{Path: name, Err: ErrChecksum}, &backup, ValidJSON)
		}
		n, bad := o.repair(file, backup, "memory")
		repaired += n
		err = errors.Join(err, bad)
	}
	return repaired, err
}

// repair replaces a file that has an error, and a corrupt .bak. It returns their number. Called with mu held.
func (o *OwnFiles) repair(file, backup ConfigFile, source string) (n int, err error) {
	if file.Err != nil {
		file.SetAside(o.Fs, o.Log, source, EditOwn)
		n++
	}
	if backup.corrupt() {
		backup.SetAside(o.Fs, o.Log, source, EditOwn)
		n++
	}
	if n > 0 {
		err = o.write(file.Path, o.Texts[file.Path])
	}
	return n, err
}

// ValidJSON accepts any JSON document.
func ValidJSON(doc []byte) error {
	return json.Unmarshal(doc, new(json.RawMessage))
}

// LoadOwn is [MetaLog.Load] for a document of this node alone.
func (l *Log) LoadOwn(name string, parse func(doc []byte) error) error {
	if l.disk == nil {
		return l.Files.Load(name, parse)
	}
	return l.Own.Load(l.disk.path(name), parse)
}

// SaveOwn is [MetaLog.Save] for a document of this node alone.
func (l *Log) SaveOwn(name string, doc []byte) error {
	if l.disk == nil {
		return l.Files.Save(name, doc)
	}
	return l.Own.Save(l.disk.path(name), doc)
}
