package labtest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"rmq/internal/base/host"
)

// BuildFlag is the flag with which [Programs] builds. Without debug information the linker is faster.
const BuildFlag = "-ldflags=-w"

// Programs puts all our programs, built from the working tree, into dir.
//
// Go does not cache what it links, but it keeps a target that is up to date. So the tests of all packages build into
// bin/test, one after the other, and take a copy.
func Programs(ctx context.Context, dir string) error {
	goMod, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return fmt.Errorf("go env GOMOD: %w", err)
	}
	shared := filepath.Join(filepath.Dir(strings.TrimSpace(string(goMod))), "bin", "test")
	if err := os.MkdirAll(shared, 0o755); err != nil {
		return err
	}
	lock, err := host.OpenFile(shared+".lock", os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // nothing is written
	for {
		taken, err := host.TryLock(lock, true)
		if err != nil {
			return fmt.Errorf("lock %s: %w", shared, err)
		}
		if taken {
			break
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(20 * time.Millisecond):
		}
	}

	build := exec.CommandContext(ctx, "go", "build", BuildFlag, "-o", shared+"/", "rmq/cmd/...")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build: %w\n%s", err, out)
	}
	return os.CopyFS(dir, os.DirFS(shared))
}
