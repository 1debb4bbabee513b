package config

import (
	"os"
	"os/user"
	"path/filepath"
)

// UserHome returns HOME, or else the home of the account, as Java does: a systemd unit without a user has no HOME. It is "" if
// there is neither.
func UserHome() string {
	if home, err := os.UserHomeDir(); err == nil {
		return home
	}
	if account, err := user.Current(); err == nil {
		return account.HomeDir
	}
	return ""
}

// Installation returns ROCKETMQ_HOME, or else the directory above the bin of this program, as Apache's scripts do. It is "" for a
// program outside an installation.
func Installation() string {
	if home := os.Getenv("ROCKETMQ_HOME"); home != "" {
		return home
	}
	program, _ := os.Executable() // empty after an error
	return installationOf(program)
}

func installationOf(program string) string {
	dir := filepath.Dir(program)
	above := filepath.Dir(dir)
	switch {
	case filepath.Base(dir) == "bin":
		return above
	case filepath.Base(dir) == "programs", filepath.Base(above) == "libexec": // where the scripts in bin find it
		return filepath.Dir(above)
	}
	return ""
}
