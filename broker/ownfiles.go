package broker

import (
	"bytes"
	"encoding/json"
	"errors"
	"hash/crc32"
	"log/slog"
	"path"
	"sync"

	"rmq/internal/bakfile"
	"rmq/internal/vfs"
)

// ownFiles keeps the files below config that are no copies of a table in the log. Each has a checksum, and the copy
// from which it is repaired is its .bak, or the memory of the running broker. Safe for concurrent use.
type ownFiles struct {
	fs  vfs.FS
	log *slog.Logger

	mu    sync.Mutex        // held over the I/O
	texts map[string][]byte // as last read or written, by path
}

// The checksum of such a file is its last line, with a space or a tab for each bit. Earlier releases read these
// documents as arrays and maps, which have no room for another member, and drop white space when they save them.
const sumBits = 32

// editOwn is the way to edit such a file.
const editOwn = "to keep an edit, stop the broker and delete the blank last line of the edited file"

// sumLine returns the line with the checksum of a document. It covers the name of the file too.
func sumLine(file string, doc []byte) []byte {
	sum := crc32.Update(crc32.ChecksumIEEE([]byte(path.Base(file))), crc32.IEEETable, doc)
	line := []byte{'\n'}
	for bit := sumBits - 1; bit >= 0; bit-- {
		line = append(line, " \t"[sum>>bit&1])
	}
	return append(line, '\n')
}

// withSum returns the text of a file that has a document.
func withSum(file string, doc []byte) []byte {
	return append(bytes.Clone(doc), sumLine(file, doc)...)
}

// splitSum separates a document from the line with its checksum, which is nil if there is none.
func splitSum(text []byte) (doc, line []byte) {
	at := len(text) - sumBits - 2
	if at < 0 || text[at] != '\n' || string(bytes.TrimLeft(text[at+1:], " \t")) != "\n" {
		return text, nil
	}
	return text[:at], text[at:]
}

// parseOwn gives parse the document in a file, or else that in its .bak. It returns the file that parse has accepted,
// nil if there is none, and notes the reasons in the others.
func parseOwn(file, backup *configFile, parse func(doc []byte) error) *configFile {
	for _, f := range []*configFile{file, backup} {
		doc, line := splitSum(f.text)
		if f.err == nil && line != nil && !bytes.Equal(line, sumLine(file.path, doc)) {
			f.err = errChecksum
		}
	}
	for _, f := range []*configFile{file, backup} {
		if f.err == nil {
			doc, _ := splitSum(f.text)
			if f.err = parse(doc); f.err == nil {
				return f
			}
		}
	}
	return nil
}

// load gives parse the document in a file or its .bak, and repairs one from the other. Without a document it returns nil
// and does not call parse. If neither can be used, it sets both aside and returns why.
func (o *ownFiles) load(name string, parse func(doc []byte) error) error {
	o.mu.Lock()
	defer o.mu.Unlock()

	file, backup := readWithBackup(o.fs, name)
	good := parseOwn(&file, &backup, parse)
	if good == nil {
		err := errors.Join(file.refusal(editOwn), backup.refusal(editOwn))
		if err != nil {
			// The caller goes on without the document, and logs that.
			_ = o.fs.Rename(file.path, file.path+".broken")
			_ = o.fs.Rename(backup.path, backup.path+".broken")
		}
		return err
	}

	o.texts[name] = good.text
	_, _ = o.repair(file, backup, good.path) // check tries again
	return nil
}

// save writes a document with its checksum.
func (o *ownFiles) save(name string, doc []byte) error {
	return o.saveText(name, withSum(name, doc))
}

// saveText writes a file that has a checksum already.
func (o *ownFiles) saveText(name string, text []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.texts, name) // after a failure the file has either text
	err := o.write(name, text)
	if err == nil {
		o.texts[name] = text
	}
	return err
}

// watch makes check compare a file with text.
func (o *ownFiles) watch(name string, text []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.texts[name] = text
}

// write replaces a file. Called with mu held.
func (o *ownFiles) write(name string, text []byte) error {
	save := bakfile.Save
	switch path.Base(name) {
	case onlineName + ".json", timerCheckName:
		// These change all the time, and the version before does nearly as well.
		return save(o.fs, name, text)
	case keptChangesName:
		save = bakfile.SaveSecret
	}

	// The second save makes the .bak a full copy.
	if err := save(o.fs, name, text); err != nil {
		return err
	}
	return save(o.fs, name, text)
}

// check reads all files, and writes those again that have changed. It returns their number.
func (o *ownFiles) check() (repaired int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, text := range o.texts {
		file, backup := readWithBackup(o.fs, name)
		if file.err == nil && !bytes.Equal(file.text, text) {
			file.err = errChecksum
		}
		if path.Base(name) == timerCheckName {
			backup = configFile{} // no broker reads it
		} else {
			parseOwn(&configFile{path: name, err: errChecksum}, &backup, validJSON)
		}
		n, bad := o.repair(file, backup, "memory")
		repaired += n
		err = errors.Join(err, bad)
	}
	return repaired, err
}

// repair replaces a file that has an error, and a corrupt .bak. It returns their number. Called with mu held.
func (o *ownFiles) repair(file, backup configFile, source string) (n int, err error) {
	if file.err != nil {
		file.setAside(o.fs, o.log, source, editOwn)
		n++
	}
	if backup.corrupt() {
		backup.setAside(o.fs, o.log, source, editOwn)
		n++
	}
	if n > 0 {
		err = o.write(file.path, o.texts[file.path])
	}
	return n, err
}

// validJSON accepts any JSON document.
func validJSON(doc []byte) error {
	return json.Unmarshal(doc, new(json.RawMessage))
}

// loadOwn is [MetaLog.Load] for a document of this node alone.
func (l *tableLog) loadOwn(name string, parse func(doc []byte) error) error {
	if l.disk == nil {
		return l.files.Load(name, parse)
	}
	return l.own.load(l.disk.path(name), parse)
}

// saveOwn is [MetaLog.Save] for a document of this node alone.
func (l *tableLog) saveOwn(name string, doc []byte) error {
	if l.disk == nil {
		return l.files.Save(name, doc)
	}
	return l.own.save(l.disk.path(name), doc)
}
