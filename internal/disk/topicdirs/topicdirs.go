// Package topicdirs gives each topic a directory of its own on any file system.
package topicdirs

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"

	"rmq/internal/base/vfs"
)

// Names has the directories of topics on a file system that ignores case, or rejects some characters. A nil
// Names is for any other: there a directory has the name of its topic. Safe for concurrent use.
//
// A topic keeps its own name where it can, so that Apache's broker finds it. Otherwise each byte that Windows rejects
// becomes ! and two hexadecimal digits, and a number makes the name unique: a|b is a!7cb.rmq~1, and Orders beside orders
// is Orders.rmq~1.
type Names struct {
	mu    sync.Mutex
	of    map[string]string // by topic
	taken map[string]bool   // names of directories, in lower case
}

const escapeMark = ".rmq~"

var (
	escapedName = regexp.MustCompile(`^(.*)\.rmq~[0-9]+$`)
	escapedByte = regexp.MustCompile(`![0-9a-f]{2}`)
	// deviceName matches the names that Windows keeps for devices, with any extension.
	deviceName = regexp.MustCompile(`(?i)^(con|prn|aux|nul|com[0-9]|lpt[0-9]) *(\.|$)`)
)

// Read returns the names of the directories in dir, nil if every topic can keep its own name there.
func Read(fsys vfs.FS, dir string) (*Names, error) {
	if runtime.GOOS == "linux" {
		// Linux may have such a file system too, as in a container on a Mac.
		if folds, err := ignoresCase(fsys, path.Clean(dir)); !folds {
			return nil, err
		}
	}
	entries, err := fsys.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	d := &Names{of: map[string]string{}, taken: map[string]bool{}}
	for _, e := range entries {
		d.of[d.Topic(e.Name())] = e.Name()
		d.taken[strings.ToLower(e.Name())] = true
	}
	return d, nil
}

// ignoresCase reports whether dir is also found under a name in another case that its parent does not list. For a dir
// that does not exist yet, its parent decides.
func ignoresCase(fsys vfs.FS, dir string) (bool, error) {
	parent, name := path.Dir(dir), path.Base(dir)
	if _, err := fsys.Stat(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return ignoresCase(fsys, parent)
	}
	other := strings.ToUpper(name)
	if other == name {
		other = strings.ToLower(name)
	}
	if other == name {
		return false, nil
	}
	if _, err := fsys.Stat(path.Join(parent, other)); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		return false, err
	}
	entries, err := fsys.ReadDir(parent)
	for _, e := range entries {
		if e.Name() == other {
			return false, err
		}
	}
	return err == nil, err
}

// Name returns the name of the directory of topic, which need not exist yet.
func (d *Names) Name(topic string) string {
	if d == nil {
		return topic
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if name, ok := d.of[topic]; ok {
		return name
	}

	stem := escape(topic)
	name := topic
	usable := stem == topic && !strings.HasSuffix(topic, ".") && !escapedName.MatchString(strings.ToLower(topic))
	for n := 1; !usable || d.taken[strings.ToLower(name)]; n++ {
		name = stem + escapeMark + strconv.Itoa(n)
		usable = true
	}
	d.of[topic] = name
	d.taken[strings.ToLower(name)] = true
	return name
}

// escape replaces the bytes that Windows rejects or drops, and those beyond ASCII, whose cases differ by system.
func escape(topic string) string {
	var b strings.Builder
	for i := range len(topic) {
		c := topic[i]
		rejected := c <= ' ' || c > '~' || strings.IndexByte(`<>:"\|?*!`, c) >= 0
		if rejected || i == 0 && deviceName.MatchString(topic) {
			fmt.Fprintf(&b, "!%02x", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// Topic returns the topic whose directory has this name.
func (d *Names) Topic(name string) string {
	if d == nil {
		return name
	}
	parts := escapedName.FindStringSubmatch(name)
	if parts == nil {
		return name
	}
	return escapedByte.ReplaceAllStringFunc(parts[1], func(code string) string {
		c, _ := strconv.ParseUint(code[1:], 16, 8) // the pattern has matched
		return string([]byte{byte(c)})
	})
}
