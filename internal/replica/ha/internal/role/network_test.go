package role

import "rmq/internal/replica/ha/internal/failover"

// to returns the end at node i of a connection to peer, or -1. Age 0 is the newest.
func (w *world) to(i, peer, age int) int {
	for c := len(w.ends) - 1; c >= 0; c-- {
		if w.ends[c].node != i || w.ends[c^1].node != peer {
			continue
		}
		if age--; age < 0 {
			return c
		}
	}
	return -1
}

func (w *world) close(c int) {
	w.ends[c].closed = true
	w.ends[c].inbox = nil
}

func (w *world) write(c int, f frame) {
	if other := &w.ends[c^1]; !w.ends[c].closed && !other.closed {
		other.inbox = add(other.inbox, f)
	}
}

func (w *world) hello(i int) failover.Hello {
	return w.nodes[i].m.s.Hello(w.observe(i))
}

func (w *world) dial(i, peer int) {
	n := &w.nodes[i]
	if !n.running || !w.nodes[peer].running {
		return
	}
	w.ends = append(w.ends, end{node: i, turn: n.m.s.Turn}, end{node: peer, turn: w.nodes[peer].m.s.Turn})
	w.write(len(w.ends)-2, frame{kind: helloFrame, hello: w.hello(i), log: n.log, successor: n.saved.successor})
}

// flush sends a message that is due.
func (w *world) flush(c int) {
	if e := &w.ends[c]; e.out.Conn != nil && int64(e.sent) >= e.out.Behind {
		w.write(c, frame{kind: messageFrame, message: e.out.Message})
		e.out = Send{}
	}
}

// sendRecord sends the next record of a stream, and reports whether there was one.
func (w *world) sendRecord(c int) bool {
	e := &w.ends[c]
	n := &w.nodes[e.node]
	if !e.streams || e.closed || e.sent >= len(n.log) || n.m.s.Phase == failover.Elect {
		return false
	}
	w.write(c, frame{kind: dataFrame, log: n.log[e.sent : e.sent+1]})
	e.sent++
	w.flush(c)
	return true
}

// read takes the next frame, if there is one.
func (w *world) read(c int) {
	e := &w.ends[c]
	if len(e.inbox) == 0 {
		return
	}
	i := e.node
	n := &w.nodes[i]
	f := e.inbox[0]
	e.inbox = e.inbox[1:]
	switch f.kind {
	case helloFrame:
		w.meet(c, f)
	case welcomeFrame:
		e.beats = !f.plain
		if w.do(i, Follow{c, e.turn, f.hello}, f.pos, len(f.log)) != nil {
			w.close(c)
		}
		w.write(c, frame{kind: ackFrame, pos: len(n.log)})
	case dataFrame:
		n.log = add(n.log, f.log[0])
		w.write(c, frame{kind: ackFrame, pos: len(n.log)})
	case ackFrame:
		e.confirmed = true
		n.expects = false
		_ = w.do(i, FirstAck{c})
		if n.leads && n.partner == c {
			w.acknowledge(n.log[:f.pos], i, w.ends[c^1].node)
		}
	case messageFrame:
		_ = w.do(i, Receive{c, f.message})
		if f.message.Kind == failover.Release {
			w.close(c)
		}
	}
}

// meet responds to a hello.
func (w *world) meet(c int, f frame) {
	e := &w.ends[c]
	n := &w.nodes[e.node]
	e.peer = f.hello.Node
	for e.sent < min(len(f.log), len(n.log)) && f.log[e.sent] == n.log[e.sent] {
		e.sent++
	}
	if f.successor && e.sent == len(f.log) {
		_ = w.do(e.node, Released{f.hello.Heard})
	}
	if n.m.s.Rules {
		_ = w.do(e.node, Meet{Conn: c, Turn: e.turn, Peer: f.hello, OnlyTwo: w.nodes[2].id == ""})
	}

	welcome := frame{kind: welcomeFrame, hello: w.hello(e.node), pos: e.sent, log: n.log, plain: !n.m.s.Serves(c)}
	if welcome.plain {
		welcome.hello = failover.Hello{Phase: failover.Alone}
		welcome.hello.Heard = n.saved.Heard
	}
	if welcome.plain && (!n.leads || f.hello.Heard > n.saved.Heard) {
		w.close(c)
		return
	}
	e.streams = true
	e.beats = !welcome.plain
	w.write(c, welcome)
}

// notice makes a node see that the other end of c has closed.
func (w *world) notice(c int) {
	w.close(c)
	_ = w.do(w.ends[c].node, Ended{c})
}
