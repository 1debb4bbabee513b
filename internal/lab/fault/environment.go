package fault

import (
	"context"
	"os/exec"
	"strings"
)

// Environment describes the build and the machine of runs.
type Environment struct {
	Commit     string `json:"commit"` // see [Build]
	Go         string `json:"go"`
	Kernel     string `json:"kernel"`
	CPUs       int    `json:"cpus"`
	FileSystem string `json:"file_system"`
}

// Build names the code in the working directory: the last commit that has changed Go source, with its date, and "modified"
// if the source differs from it. So a commit of results or documentation begins no new build. "" means not known.
func Build(ctx context.Context) string {
	git := func(args ...string) string {
		out, _ := exec.CommandContext(ctx, "git", append(args, "--", ":/*.go", ":/*.s", ":/go.mod")...).Output() // none outside a clone
		return strings.TrimSpace(string(out))
	}
	build := git("log", "-1", "--abbrev=8", "--format=%h of %cs")
	if git("status", "--porcelain") != "" {
		build += " (modified)"
	}
	return build
}
