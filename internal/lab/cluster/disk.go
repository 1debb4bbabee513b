package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"time"
)

// rulesFile is the file from which a program built with the tag faults reads the rules for its disk.
func (n *Node) rulesFile() string { return filepath.Join(n.Dir, "rules") }

// watchRules makes the node obey [Node.SetDiskRules] from its next start on.
func (n *Node) watchRules() {
	n.Env = append(n.Env, "RMQ_FAULT_RULES="+n.rulesFile())
	n.Faults = true
}

// SetDiskRules replaces the rules by which the node's calls to its files fail or wait; see vfstest.ParseRules and
// Spec.Disks. Without any, the disk is healthy.
func (n *Node) SetDiskRules(rules ...string) error {
	// The program may read the file at any moment, so it must never see half of it.
	name := n.rulesFile()
	if err := os.WriteFile(name+".new", []byte(strings.Join(rules, "\n")), 0o644); err != nil {
		return err
	}
	return os.Rename(name+".new", name)
}

// DelaySyncs adds d to each sync of the node, of files and of directories.
func (n *Node) DelaySyncs(d time.Duration) error {
	delay := " * delay=" + d.String()
	return n.SetDiskRules("sync"+delay, "syncdir"+delay, "syncfs"+delay)
}
