package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmq/replication/modes"
)

// Node is a place where a name server or a broker runs, stops and runs again.
type Node struct {
	ID    string // of a broker: n0, n1, …; its dLegerSelfId under raft
	Addr  string // for clients
	Peer  string // for its peers: the HA port or that of the group
	HTTP  string // "": it serves none
	Dir   string // its ROCKETMQ_HOME
	Store string // the root of its store
	Raft  bool   // it is a member of a raft group

	Args   []string // of its program
	Env    []string // beside ours
	Faults bool     // its program is built with the tag faults
	BootID string   // replaces the machine's boot id for the program, as after a reboot; needs root

	*Process // the last one that was started; nil before

	program   string
	programs  Programs
	elsewhere bool // another machine runs it; see [Placement]
}

// Node is a place for one of our programs that listens on addr.
func (p Programs) Node(program, dir, addr string, args ...string) *Node {
	return &Node{
		Addr:     addr,
		Dir:      dir,
		Args:     args,
		program:  program,
		programs: p,
	}
}

// Use makes the next start of the node run other programs, such as those of an earlier release.
func (n *Node) Use(p Programs) { n.programs = p }

// configure writes the configuration file of a node.
func (n *Node) configure(lines ...string) error {
	if err := os.MkdirAll(n.Dir, 0o755); err != nil {
		return err
	}
	name := filepath.Join(n.Dir, n.program+".conf")
	n.Args = []string{"-c", name}
	// A backslash in a path of Windows would begin an escape.
	return os.WriteFile(name, []byte(filepath.ToSlash(strings.Join(lines, "\n")+"\n")), 0o644)
}

// Launch starts the program of a node that does not run, with more arguments than its own. It does not wait until the
// node answers.
func (n *Node) Launch(ctx context.Context, more ...string) error {
	if n.Running() {
		return fmt.Errorf("BUG: %s at %s runs", n.program, n.Addr)
	}
	p := n.programs
	if n.Faults {
		p.Dir = p.FaultsDir
	}
	p.bootID = n.BootID

	args := slices.Concat(n.Args, more)
	process, err := p.launch(ctx, n.Dir, n.program, n.Env, args...)
	if err == nil {
		n.Process = process
	}
	return err
}

// Running reports whether the process of the node is there, frozen or not.
func (n *Node) Running() bool { return n.Process != nil && n.Process.Running() }

// up reports whether the node is expected to respond.
func (n *Node) up() bool { return n.elsewhere || n.Running() }

// PID is its process, 0 while there is none.
func (n *Node) PID() int {
	if !n.Running() {
		return 0
	}
	return n.Process.PID()
}

// Segments is the directory of the node's log.
func (n *Node) Segments() string {
	if n.Raft {
		return filepath.Join(modes.Named(modes.Raft).Dir(n.Store, n.ID), "commitlog")
	}
	return filepath.Join(n.Store, "commitlog")
}
