// Package status reports on a replicated log: its status as runtime information, and the time of each hop of an append.
package status

import (
	"strconv"
	"strings"
	"time"

	"rmq/replication"
	"rmq/replication/modes"
)

// pluginKey describes a mode for tools that lack it: one that is not built in, or is newer than they are.
const pluginKey = "replicationPlugin"

// Info returns the state of a log as names and values, for the broker's runtime
// information (GET_BROKER_RUNTIME_INFO). [ParseInfo] reads it back.
func Info(l replication.Log) map[string]string {
	s := l.Status()
	t := map[string]string{
		"replicationMode":       s.Mode.String(),
		"replicationRole":       s.Role.String(),
		"replicationId":         s.ID,
		"replicationEpoch":      decimal(s.Epoch),
		"replicationLeader":     s.Leader,
		"replicationLeaderAddr": s.Client,
		"replicationConfirm":    decimal(s.Confirm),
		"replicationWritten":    decimal(s.Written),
		"replicationDurable":    decimal(s.Durable),
	}
	if m := s.Mode.Properties(); m.Plugin() || s.Mode == replication.SyncFailover {
		t[pluginKey] = modes.Describe(m)
	}
	if s.Origin != "" {
		t["replicationOrigin"] = s.Origin
	}
	if s.Why != "" {
		t["replicationWhy"] = s.Why
	}

	var ids []string
	for _, p := range s.Peers {
		ids = append(ids, p.ID)
		fields := map[string]string{
			"addr":     p.Addr,
			"client":   p.Client,
			"written":  decimal(p.Written),
			"durable":  decimal(p.Durable),
			"lagBytes": decimal(p.LagBytes),
			"bytesOut": decimal(p.BytesOut),
			"inSync":   strconv.FormatBool(p.InSync),
			"voter":    strconv.FormatBool(p.Voter),
			"stock":    strconv.FormatBool(p.Stock),
			"quietMs":  decimal(p.Quiet.Milliseconds()),
		}
		for name, v := range fields {
			t[peerKey(p.ID, name)] = v
		}
	}
	t["replicationPeers"] = strings.Join(ids, " ")

	if timed, ok := l.(Timed); ok {
		timed.Hops().Each(func(name string, h Hop) {
			t[hopKey(name)] = decimal(h.Count) + " " + decimal(h.Nanos)
		})
	}
	return t
}

// ParseInfo reads the result of [Info] from t, which may have other names too. ok is false if it is not there.
// It adds the mode to the registry if that is not built in.
func ParseInfo(t map[string]string) (s replication.Status, h Hops, ok bool) {
	builtIn := t["replicationMode"] == modes.SyncFailover
	if text := t[pluginKey]; text != "" && !builtIn && modes.AddDescribed(text) != nil {
		return s, h, false
	}
	mode, err := replication.ParseMode(t["replicationMode"])
	if err != nil {
		return s, h, false
	}
	s = replication.Status{
		Mode:    mode,
		ID:      t["replicationId"],
		Epoch:   number(t["replicationEpoch"]),
		Leader:  t["replicationLeader"],
		Client:  t["replicationLeaderAddr"],
		Confirm: number(t["replicationConfirm"]),
		Written: number(t["replicationWritten"]),
		Durable: number(t["replicationDurable"]),
		Why:     t["replicationWhy"],
		Origin:  t["replicationOrigin"],
	}

	for _, r := range []replication.Role{replication.Follower, replication.Leader, replication.ReadOnly} {
		if r.String() == t["replicationRole"] {
			s.Role = r
		}
	}

	for id := range strings.FieldsSeq(t["replicationPeers"]) {
		get := func(name string) string {
			return t[peerKey(id, name)]
		}
		s.Peers = append(s.Peers, replication.Peer{
			ID:       id,
			Addr:     get("addr"),
			Client:   get("client"),
			Written:  number(get("written")),
			Durable:  number(get("durable")),
			LagBytes: number(get("lagBytes")),
			BytesOut: number(get("bytesOut")),
			InSync:   get("inSync") == "true",
			Voter:    get("voter") == "true",
			Stock:    get("stock") == "true",
			Quiet:    time.Duration(number(get("quietMs"))) * time.Millisecond,
		})
	}

	for _, x := range h.list() {
		count, nanos, _ := strings.Cut(t[hopKey(x.name)], " ")
		*x.hop = Hop{Count: number(count), Nanos: number(nanos)}
	}
	return s, h, true
}

func peerKey(id, name string) string {
	return "replicationPeer." + id + "." + name
}

func hopKey(name string) string {
	return "replicationHop." + name
}

func decimal(n int64) string {
	return strconv.FormatInt(n, 10)
}

// number parses s, and returns 0 if it is not a number. s comes from Info of this or a newer release.
func number(s string) int64 {
	n, _ := strconv.ParseInt(s, 10, 64)
	return n
}
