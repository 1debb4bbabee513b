package cluster

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
)

// peersVar names the directory of the other systems, where that is not beside the program.
const peersVar = "RMQBENCH_PEERS"

// PeersDir returns the directory in which `make peers` has installed the other systems.
func PeersDir() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	return filepath.Abs(cmp.Or(os.Getenv(peersVar), filepath.Join(filepath.Dir(self), "peers")))
}

// InstallAdvice returns how to get what a target of the Makefile installs into peers. A package has no Makefile.
func InstallAdvice(peers, target string) string {
	source := filepath.Dir(filepath.Dir(peers))
	if _, err := os.Stat(filepath.Join(source, "bench", "peers", "peers.mk")); err == nil {
		return fmt.Sprintf("run `make %s` in %s", target, source)
	}
	return fmt.Sprintf("clone the source of this release, run `make %s` there, and set %s to its bin/peers", target, peersVar)
}
