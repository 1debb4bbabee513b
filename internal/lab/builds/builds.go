// Package builds finds the programs of a build of rmq that a user has named.
package builds

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"time"

	"rmq/internal/base/host"
)

// Broker returns the absolute path of the broker of a build, which is named by that program or by its directory.
func Broker(build string) string {
	if path, err := filepath.Abs(build); err == nil {
		build = path
	}
	if st, err := os.Stat(build); err == nil && st.IsDir() {
		build = filepath.Join(build, "mqbroker"+host.ExeSuffix)
	}
	if host.ExeSuffix != "" {
		return Code(build) // Windows does not run the start scripts
	}
	return build
}

// Code returns the file with the code of a program. The start scripts of all builds are equal.
func Code(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	for _, dir := range []string{"programs", "../libexec/rmq"} {
		program := filepath.Join(filepath.Dir(path), dir, filepath.Base(path))
		if _, err := os.Stat(program); err == nil {
			return program
		}
	}
	return path
}

// Same reports whether two brokers are known to run the same code. Equal scripts in two places need not.
func Same(a, b string) bool {
	codeA, errA := os.ReadFile(Code(a))
	codeB, errB := os.ReadFile(Code(b))
	return Code(a) == Code(b) || errA == nil && errB == nil && bytes.Equal(codeA, codeB) && !bytes.HasPrefix(codeA, []byte("#!"))
}

// PredatesModes reports whether a program is the broker of a release that cannot list its replication modes.
func PredatesModes(ctx context.Context, broker string) bool {
	cmd := exec.CommandContext(ctx, broker, "--help")
	cmd.WaitDelay = time.Second
	help, err := cmd.CombinedOutput()
	return err == nil && bytes.Contains(help, []byte("mqbroker")) && !bytes.Contains(help, []byte("--replication-modes"))
}

// keyLine matches a key in the output of --print-config-item.
var keyLine = regexp.MustCompile(`(?m)^(\w+)=`)

// Keys returns the keys that all of some brokers print.
func Keys(ctx context.Context, brokers []string) (keys []string) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	have := map[string]int{}
	for _, broker := range brokers {
		cmd := exec.CommandContext(ctx, broker, "--print-config-item")
		cmd.WaitDelay = time.Second
		out, _ := cmd.Output() // it has none then, and each key of its own is rejected by name
		for _, m := range keyLine.FindAllStringSubmatch(string(out), -1) {
			if have[m[1]]++; have[m[1]] == len(brokers) {
				keys = append(keys, m[1])
			}
		}
	}
	return keys
}

// Patch returns the file in which make build has left the uncommitted changes of a program's source; "" if there were none.
func Patch(program string) string {
	path := filepath.Join(filepath.Dir(program), "build.patch")
	if st, err := os.Stat(path); err != nil || st.Size() == 0 {
		return ""
	}
	return path
}
