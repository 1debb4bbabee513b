//go:build sweep

package sweep

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"rmq/internal/base/vfs"
)

// kind is the way in which a read fails.
type kind string

const (
	ioError kind = "error"
	timeout kind = "timeout" // blocks for stallTime, then fails
	short   kind = "short"   // the file ends in the middle of the data
	zeros   kind = "zeros"   // succeeds, with zeros in place of the data
)

// stallTime exceeds the time limits of requests to replicas and to the bucket.
const stallTime = 12 * time.Second

// length is how long a fault lasts.
type length string

const (
	once   length = "once"
	thrice length = "thrice" // also the next two such reads of the file
	minute length = "minute" // all such reads in the directory of the file, for a minute
)

// source is a file or directory, and the call by which a node reads it.
type source struct{ node, call, file string }

// read is the nth read of a source in a run, counted from 1.
type read struct {
	source
	nth int
}

// fault is the failure of a read. The zero value is that of a clean run.
type fault struct {
	read
	kind   kind
	length length
}

func (f fault) String() string {
	return fmt.Sprintf("%s:%s:%s:%d,%s,%s", f.node, f.call, f.file, f.nth, f.kind, f.length)
}

// observed is a read of a clean run.
type observed struct {
	read
	stack   string
	hasData bool // without data, short and zeros would change nothing
}

// injector counts the reads of a run, and injects its fault. Safe for concurrent use.
type injector struct {
	fault fault
	note  func(format string, args ...any)

	mu     sync.Mutex
	armed  bool
	counts map[source]int
	reads  []observed // only in a clean run
	hits   int
	began  time.Time // of the first hit
	name   string    // of its file
	passes time.Time // the end of the minute, or of the last stall
}

// arm begins to count reads.
func (in *injector) arm() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.armed = true
}

// finish stops counting reads, and waits until a fault that has begun has passed.
func (in *injector) finish() {
	for {
		in.mu.Lock()
		in.armed = false
		left := time.Until(in.passes)
		in.mu.Unlock()
		if left <= 0 {
			return
		}
		time.Sleep(left)
	}
}

// inject returns the fault of one read: an error, or the kind of change that the caller must make to the data.
func (in *injector) inject(node, call, name string, hasData bool) (kind, error) {
	k, hits := in.decide(node, call, name, hasData)
	if hits > 100 {
		// A loop that retries without a pause would stop the virtual clock, and the minute would never end.
		time.Sleep(20 * time.Millisecond)
	}
	switch k {
	case ioError:
		return k, &os.PathError{Op: call, Path: name, Err: vfs.ErrIO}
	case timeout:
		time.Sleep(stallTime)
		return k, &os.PathError{Op: call, Path: name, Err: syscall.ETIMEDOUT}
	default:
		return k, nil
	}
}

// decide counts a read. If the fault hits it, decide returns its kind and the hits so far.
func (in *injector) decide(node, call, name string, hasData bool) (k kind, hits int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	f := in.fault
	clean := f == fault{}
	if !clean && (node != f.node || family(call) != family(f.call)) {
		return "", 0
	}
	r := read{source: source{node, call, stableName(name)}}
	if in.armed {
		in.counts[r.source]++
		r.nth = in.counts[r.source]
		if clean {
			in.reads = append(in.reads, observed{r, stack(), hasData})
		}
	}
	if clean || !in.covers(r, name) || !hasData && (f.kind == short || f.kind == zeros) {
		return "", 0
	}

	in.hits++
	if in.hits == 1 {
		in.began = time.Now()
		in.name = name
		if f.length == minute {
			in.passes = in.began.Add(time.Minute)
		}
	}
	if end := time.Now().Add(stallTime); f.kind == timeout && end.After(in.passes) {
		in.passes = end
	}
	if in.hits <= 3 {
		in.note("%s at %s of %s: %s", f.kind, call, name, stack())
	}
	return f.kind, in.hits
}

// covers reports whether the fault extends to r. The caller holds mu.
func (in *injector) covers(r read, name string) bool {
	switch f := in.fault; {
	case in.hits == 0:
		return r == f.read
	case f.length == thrice:
		return in.armed && in.hits < 3 && name == in.name
	case f.length == minute:
		return time.Since(in.began) < time.Minute && path.Dir(r.file) == path.Dir(f.file)
	default:
		return false
	}
}

// family treats mapped reads and pread as one call: the engine falls back from one to the other, and a fault must outlast that.
func family(call string) string {
	if call == "mapped" {
		return "read"
	}
	return call
}

var storeInBucket = regexp.MustCompile(`/DefaultCluster/a|/[a-z2-7]{16}\b`)

// stableName shortens a path, and removes the parts that differ between runs: random names and times.
func stableName(name string) string {
	if strings.HasPrefix(name, bucketDir) {
		name = storeInBucket.ReplaceAllString(name, "")
	}
	dir, base := path.Split(name)
	for len(base) > 1 && base[0] == '0' {
		base = base[1:]
	}
	if len(base) > 16 && strings.ContainsAny(base, "0123456789") {
		base = "any"
	}
	return dir + base
}

// stack returns the lines of the product that have led to the current read.
func stack() string {
	var pcs [32]uintptr
	var lines []string
	frames := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs[:])])
	for f, more := frames.Next(); more; f, more = frames.Next() {
		pkg, ours := strings.CutPrefix(f.Function, "rmq/")
		if ours && !strings.HasPrefix(pkg, "test/") && !strings.HasPrefix(pkg, "internal/") {
			lines = append(lines, fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(f.File)), path.Base(f.File), f.Line))
		}
	}
	return strings.Join(lines, " ")
}
