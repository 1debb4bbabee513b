package hosts

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"time"

	"rmq/internal/base/host"
)

const platform = runtime.GOOS + "/" + runtime.GOARCH

// servers are the programs that a node needs.
var servers = []string{"mqbroker", "mqnamesrv"}

// bundle is programs by name, with one checksum of all.
type bundle struct {
	sum   string
	files map[string][]byte
}

// readBundle reads programs of this installation. In bin they may be start scripts, so that comes last.
func readBundle(names ...string) (*bundle, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	b := &bundle{files: map[string][]byte{}}
	sum := sha256.New()
	for _, name := range names {
		paths := []string{self}
		if name != "rmqbench" {
			bin := filepath.Dir(self)
			paths = []string{filepath.Join(bin, "programs", name), filepath.Join(bin, "..", "libexec", "rmq", name), filepath.Join(bin, name)}
		}
		for _, path := range paths {
			if b.files[name], err = os.ReadFile(path); err == nil {
				break
			}
		}
		if err != nil {
			return nil, errors.Join(err, errors.New("build it with `make build`"))
		}
		sum.Write(b.files[name])
	}
	b.sum = hex.EncodeToString(sum.Sum(nil)[:16])
	return b, nil
}

// cacheDir is where an agent keeps copies of programs, and by default its stores; see cached.
func cacheDir() string {
	if dir := os.Getenv("XDG_CACHE_HOME"); dir != "" {
		return filepath.Join(dir, "rmqbench")
	}
	return filepath.Join(os.Getenv("HOME"), ".cache", "rmqbench")
}

var checksum = regexp.MustCompile(`^[0-9a-f]{32}$`)

// keptCopies is how long a host keeps programs that no run uses.
const keptCopies = 7 * 24 * time.Hour

func pruneCopies() {
	entries, _ := os.ReadDir(cacheDir()) // there may be none
	for _, e := range entries {
		if info, err := e.Info(); err == nil && checksum.MatchString(e.Name()) && time.Since(info.ModTime()) > keptCopies {
			_ = host.RemoveAll(filepath.Join(cacheDir(), e.Name())) // the next agent tries again
		}
	}
}
