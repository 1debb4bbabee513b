package memory

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"

	"rmq/internal/base/buffers"
)

// Limit is the bytes of memory that a process may use; 0: there is no limit.
type Limit int64

// Least is the lowest limit within which a broker stays.
const Least Limit = 128 << 20

// Lower returns the tighter of two limits.
func (l Limit) Lower(other Limit) Limit {
	if l <= 0 || other > 0 && other < l {
		return max(other, 0)
	}
	return l
}

// Heap returns the part of the limit for the Go runtime.
func (l Limit) Heap() int64 { return int64(l) / Parts * heapParts }

// Source is a limit, with the name of the setting that gives it.
type Source struct {
	Limit Limit
	Name  string
}

func (s *Source) tighten(l Limit, name string) {
	if lower := s.Limit.Lower(l); lower != s.Limit {
		*s = Source{lower, name}
	}
}

// Resolve returns the lowest of key, the limits of this process's control groups, and the limit of which goLimit is the heap.
// root is the file system of the host. goLimit is the runtime's limit, math.MaxInt64 for none.
func Resolve(root fs.FS, key Limit, goLimit int64) (s Source) {
	s.tighten(key, "memoryLimit")
	if goLimit < noLimit {
		// It is no hard limit, so a very low one is no reason to reject clients.
		s.tighten(max(Limit(goLimit/heapParts*Parts), Least), "GOMEMLIMIT")
	}
	text, _ := fs.ReadFile(root, "proc/self/cgroup") // other systems have none
	for line := range strings.Lines(string(text)) {
		// 0::/path for version 2, N:memory:/path for version 1.
		switch f := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(f) != 3:
		case f[0] == "0":
			s.readGroup(root, "sys/fs/cgroup", f[2], "memory.max")
			s.readGroup(root, "sys/fs/cgroup", f[2], "memory.high")
		case strings.Contains(","+f[1]+",", ",memory,"):
			s.readGroup(root, "sys/fs/cgroup/memory", f[2], "memory.limit_in_bytes")
		}
	}
	return s
}

// noLimit is below the numbers that control groups of version 1 and the runtime use for none.
const noLimit = 1 << 60

// readGroup applies one file of a control group and of its parents, which may allow less. In a container the path may be one
// of the host, of which only the root is visible.
func (s *Source) readGroup(root fs.FS, mount, group, file string) {
	for p := path.Join("/", group); ; p = path.Dir(p) {
		text, _ := fs.ReadFile(root, path.Join(mount, p, file))
		if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && n < noLimit {
			s.tighten(Limit(n), "cgroup "+file)
		}
		if p == "/" {
			return
		}
	}
}

const leastPooled = 256 << 10

// governed is set once the heap of this process belongs to one server, under a limit.
var governed atomic.Bool

// Govern resolves the limit of this process, and gives the runtime its part. Only a main function calls it.
func Govern(key Limit) Source {
	goLimit := int64(math.MaxInt64)
	if os.Getenv("GOMEMLIMIT") != "" {
		goLimit = debug.SetMemoryLimit(-1) // the runtime has parsed it
	}
	s := Resolve(os.DirFS("/"), key, goLimit)
	if s.Limit > 0 {
		debug.SetMemoryLimit(min(s.Limit.Heap(), goLimit))
		// The idle buffers, about one of each size for each processor, take at most half of the room for garbage.
		buffers.PoolUpTo(max(s.Limit.Of(Garbage)/8/int64(runtime.GOMAXPROCS(0)), leastPooled))
		governed.Store(true)
	}
	return s
}

// Governed reports whether [Govern] has found a limit. Otherwise the heap may hold more than a broker, and is not measured.
func Governed() bool { return governed.Load() }
