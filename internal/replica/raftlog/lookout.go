package raftlog

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/base/run"
	"rmq/internal/replica/raftlog/internal/serverid"
)

const (
	lookoutPeriod = time.Second // a member that is away for less is not worth a line
	reminder      = time.Minute // between lines about a group without a majority
)

// lookout logs the members that cannot be reached. Without a majority it logs that once a minute.
func (n *Node) lookout(ctx context.Context) error {
	var before string // the members that were missing at the last tick
	var logged string // the members in the last log line
	var loggedAt time.Time
	var advised run.Seldom
	for now := range run.Ticks(ctx, lookoutPeriod) {
		if n.hasLeader() {
			n.gaps.noteLeader() // a flagged vote may arrive after the election
		}
		if advice := n.screen.Estranged(); advice != "" {
			if advised.Due(advice) {
				n.o.Logger.Error("raft group rejects this member's log", "group", n.o.Group, "why", advice)
				n.poke()
			}
			continue
		}

		missing, why, majority := n.missing()
		who := strings.Join(missing, ", ")

		// A state is logged only when two ticks in a row have found it.
		lasts := who == before
		before = who
		repeat := who == logged && (majority || now.Sub(loggedAt) < reminder)
		if !lasts || repeat {
			continue
		}

		logged = who
		loggedAt = now
		switch {
		case who == "":
			n.o.Logger.Info("all members of the raft group can be reached again", "group", n.o.Group)
		case majority:
			n.o.Logger.Warn("members of the raft group cannot be reached: start them again",
				"group", n.o.Group, "missing", who, "why", why)
		default:
			n.o.Logger.Error("no majority of the raft group can be reached: it takes no messages until more members run",
				"group", n.o.Group, "missing", who, "why", why)
		}
	}
	return nil
}

// missing returns the members that this node has no connection to, the reasons, and whether the others are a majority.
func (n *Node) missing() (who []string, why string, majority bool) {
	in := n.instance.Load()
	if in == nil {
		return nil, "", true
	}

	var voters, here int
	var reasons []string
	for _, s := range in.servers() {
		there := string(s.ID) == n.net.Self()
		if !there {
			p := n.net.Peer(s.ID, s.Address)
			there = p.Online()
			if !there {
				name := serverid.Name(string(s.ID))
				who = append(who, fmt.Sprintf("%s at %s", name, s.Address))
				if text := p.LastTrouble(); text != "" {
					reasons = append(reasons, text)
				}
			}
		}

		if s.Suffrage == raft.Voter {
			voters++
			if there {
				here++
			}
		}
	}
	majority = here > voters/2 || voters == 0
	return who, strings.Join(reasons, "; "), majority
}

// peerTrouble reports whether args are those of a log line of the library about a peer that does not answer. There are
// many such lines a second; lookout logs the state instead.
func peerTrouble(args []any) bool {
	for i := 0; i+1 < len(args); i += 2 {
		switch args[i] {
		case "peer", "target", "server-id":
			return true
		}
	}
	return false
}
