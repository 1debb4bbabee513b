package raftlog

import (
	"log/slog"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// bridge sends the library's log to an [slog.Logger]. Its errors become warnings. Lines about elections, and about
// peers that do not answer, become debug lines, because [Node.lookout] and changes of the role are logged in plain
// words.
type bridge struct {
	hclog.Logger // of what is not overridden
	to           *slog.Logger
}

func newBridge(to *slog.Logger) hclog.Logger {
	return &bridge{hclog.NewNullLogger(), to}
}

// Debug and the methods below are the part of [hclog.Logger] with which the library writes lines.
func (b *bridge) Debug(msg string, args ...any) {
	b.to.Debug(msg, args...)
}

func (b *bridge) Info(msg string, args ...any) {
	b.to.Debug(msg, args...)
}

func (b *bridge) Warn(msg string, args ...any) {
	b.to.Debug(msg, args...)
}

func (b *bridge) Error(msg string, args ...any) {
	if peerTrouble(args) {
		b.to.Debug(msg, withoutAddresses(args)...)
	} else {
		b.to.Warn(msg, args...)
	}
}

// withoutAddresses replaces each member in args by its id. The library copies a member for its errors without its lock,
// so the address of one that moves may be a torn string (hazard H17).
func withoutAddresses(args []any) []any {
	for i, arg := range args {
		if s, ok := arg.(raft.Server); ok {
			args[i] = s.ID
		}
	}
	return args
}

func (b *bridge) With(args ...any) hclog.Logger {
	return &bridge{b.Logger, b.to.With(args...)}
}

func (b *bridge) Named(string) hclog.Logger { return b }
