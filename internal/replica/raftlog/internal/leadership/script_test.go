package leadership

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
)

var epoch = time.Unix(1000, 0)

// member is n1 of a sound and idle raft group, with the world that it observes.
type member struct {
	m       *Machine
	o       Observation
	state   State
	pending []Action // those that wait for their result
}

func newMember(size int, preferred string) *member {
	c := Config{
		Preferred: preferred, Dir: "DIR", Window: 1600, Tick: 100 * time.Millisecond,
		Times: Times{
			Review: time.Second, Stall: 750 * time.Millisecond, Stuck: 1500 * time.Millisecond,
			Slow: 10 * time.Second, Unrepaired: 3 * time.Second, Rest: 30 * time.Second,
		},
	}
	fast := Speed{Write: time.Millisecond, Trip: time.Millisecond}
	o := Observation{
		Now: epoch, ID: "n1", Voter: true, Role: Follower, Term: 1, LastIndex: 10, CommitIndex: 10,
		Heartbeat: 300 * time.Millisecond, Speed: fast, Disk: Disk{Written: 5000, Flushed: 5000},
	}
	for i := range size {
		if id := fmt.Sprint("n", i); id != o.ID {
			o.Peers = append(o.Peers, Peer{
				ID: id, Name: id, Addr: id + ":1", Voter: true, Online: true, Responsive: true, Written: 5000, Speed: fast,
			})
		}
	}
	return &member{m: New(c, epoch), o: o}
}

// step runs one step, after some time and with an event, which may be nil.
func (b *member) step(after time.Duration, event func()) (actions []Action) {
	b.o.Now = b.o.Now.Add(after)
	for _, f := range []*Fault{&b.o.Disk.Standstill, &b.o.Disk.Corruption, &b.o.Disk.Full} {
		if f.Err != nil {
			f.Age += after
		}
	}
	o := b.o
	o.Peers = slices.Clone(o.Peers)
	b.m.Observe(o)
	if event != nil {
		event()
	}
	b.state, actions = b.m.Decide()
	for _, a := range actions {
		switch a.(type) {
		case Poll, ProbeLink, ProbeSync, HandOver:
			b.pending = append(b.pending, a)
		}
	}
	return actions
}

// elect begins a term. leader is "" if nobody has won it.
func (b *member) elect(leader string) {
	b.o.Term++
	b.o.Leader = leader
	b.o.Serving = leader == b.o.ID
	b.o.Role = Follower
	if b.o.Serving {
		b.o.Role = Leader
	}
}

// Proves the rules, by the scripts in testdata. The machine is that of n1. Each command prints the actions and the
// changes of the state, with their times; -rewrite records them.
//
//	start leader=ID [size=N] [preferred=ID] [trip=TIME]
//	                                          a sound, idle group; each log ends at entry 10 and position 5000
//	set ID... FIELD=VALUE...                  changes what n1 observes of these members
//	elect ID|nobody                           a new term
//	wait TIME, freeze TIME                    time passes with ticks, or without
//	gone ID, decline BOOL, successor [ID]     events
//	polled [ID FIELD=VALUE...]...             the result of the oldest poll; other peers report the same as n1
//	link ID passes|fails, synced ID, handed-over BOOL    the results of the other actions
//	vote-time                                 prints it
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var s script
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.t = t
			s.out.Reset()
			first := d.Cmd
			for _, arg := range d.CmdArgs {
				first += " " + arg.String()
			}
			for line := range strings.Lines(first + "\n" + d.Input) {
				words := strings.Fields(line)
				s.run(words[0], words[1:])
			}
			return s.out.String()
		})
	})
}

type script struct {
	*member
	t   *testing.T
	out strings.Builder
}

func (s *script) run(cmd string, args []string) {
	arg := strings.Join(args, " ")
	switch cmd {
	case "start":
		group := struct {
			Leader, Preferred string
			Size              int
			Trip              time.Duration
		}{Size: 3, Trip: time.Millisecond}
		for _, a := range args {
			s.assign(a, &group)
		}
		s.member = newMember(group.Size, group.Preferred)
		s.o.Trip = group.Trip
		s.run("elect", []string{group.Leader})
	case "set":
		s.set(args)
	case "elect":
		s.elect(strings.TrimPrefix(arg, "nobody"))
		s.show(0, nil)
	case "wait":
		for end := s.o.Now.Add(s.duration(arg)); s.o.Now.Before(end); {
			next := min(s.m.c.Tick, end.Sub(s.o.Now))
			if !s.state.Wake.IsZero() {
				next = min(next, s.state.Wake.Sub(s.o.Now))
			}
			s.show(next, nil)
		}
	case "freeze":
		s.show(s.duration(arg), nil)
	case "vote-time":
		s.show(0, nil)
		s.print(s.state.VoteTime.String())
	default:
		s.show(0, func() { s.event(cmd, args) })
	}
}

func (s *script) event(cmd string, args []string) {
	switch cmd {
	case "gone":
		s.m.PeerGone(args[0])
	case "decline":
		s.m.Decline(args[0] == "true")
	case "successor":
		if p, err := s.m.Successor(strings.Join(args, "")); err != nil {
			s.print(err.Error())
		} else {
			s.print("the successor is " + p.ID)
		}
	case "polled":
		s.polled(args)
	case "link":
		s.m.LinkProbed(s.take("probe the link to "+args[0]).(ProbeLink), args[1] == "passes")
	case "synced":
		s.m.SyncProbed(s.take("probe the disk of " + args[0]).(ProbeSync))
	case "handed-over":
		s.take("hand over")
		s.m.HandedOver(args[0] == "true")
	default:
		s.t.Fatal("unknown command ", cmd)
	}
}

func (s *script) set(args []string) {
	fields := slices.IndexFunc(args, func(a string) bool { return strings.Contains(a, "=") })
	for _, id := range args[:fields] {
		for _, a := range args[fields:] {
			if id == s.o.ID {
				s.assign(a, &s.o, &s.o.Disk)
			} else {
				s.assign(a, &s.o.Peers[slices.IndexFunc(s.o.Peers, func(p Peer) bool { return p.ID == id })])
			}
		}
	}
}

func (s *script) polled(args []string) {
	poll := s.take("poll").(Poll)
	var reports []Report
	for _, p := range poll.Peers {
		reports = append(reports, Report{ID: p.ID, LastIndex: s.o.LastIndex})
	}
	var at *Report
	for _, a := range args {
		if i := slices.IndexFunc(reports, func(r Report) bool { return r.ID == a }); i >= 0 {
			at = &reports[i]
		} else {
			s.assign(a, at)
		}
	}
	s.m.Polled(poll, Report{ID: s.o.ID, LastIndex: s.o.LastIndex, Unfit: s.state.Unfit}, reports)
}

// take removes the oldest pending action whose description begins with prefix.
func (s *script) take(prefix string) Action {
	i := slices.IndexFunc(s.pending, func(a Action) bool { return strings.HasPrefix(describe(a), prefix) })
	require.GreaterOrEqual(s.t, i, 0, "not under way: %s", prefix)
	a := s.pending[i]
	s.pending = slices.Delete(s.pending, i, i+1)
	return a
}

// assign applies FIELD=VALUE to the first of the structs that has the field.
func (s *script) assign(arg string, structs ...any) {
	name, value, _ := strings.Cut(arg, "=")
	for _, to := range structs {
		field := reflect.ValueOf(to).Elem().FieldByNameFunc(func(f string) bool { return strings.EqualFold(f, name) })
		if !field.IsValid() {
			continue
		}
		switch p := field.Addr().Interface().(type) {
		case *time.Duration:
			*p = s.duration(value)
		case *Fault:
			*p = Fault{}
			if on, _ := strconv.ParseBool(value); on {
				p.Err = errors.New(name)
			}
		default:
			_, err := fmt.Sscan(value, p)
			require.NoError(s.t, err)
		}
		return
	}
	s.t.Fatal("unknown field ", name)
}

func (s *script) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	require.NoError(s.t, err)
	return d
}

// show runs a step and prints its outcome.
func (s *script) show(after time.Duration, event func()) {
	was := s.state
	actions := s.step(after, event)
	if now := describeState(s.state); now != describeState(was) {
		s.print("n1 is " + now)
	}
	if why := s.state.Impaired.Why; why != "" && why != was.Impaired.Why {
		s.print("because " + why)
	}
	if s.state.Warning != was.Warning {
		s.print("warning: " + cmp.Or(s.state.Warning.Why, "none"))
	}
	for _, a := range actions {
		s.print(describe(a))
	}
}

func (s *script) print(line string) {
	fmt.Fprintf(&s.out, "%.2fs %s\n", s.o.Now.Sub(epoch).Seconds(), line)
}

func describeState(s State) string {
	var words []string
	add := func(word string, holds bool) {
		if holds {
			words = append(words, word)
		}
	}
	add("stalled", s.Stalled != nil)
	add("impaired", s.Impaired.Part != "")
	add("silent", s.Silent)
	add("unfit", s.Unfit)
	add("abstaining", s.Abstains)
	add("sound", len(words) == 0)
	return strings.Join(words, ", ")
}

func describe(a Action) string {
	switch a := a.(type) {
	case TakeOffice:
		return "take office"
	case Resign:
		return "resign"
	case HandOver:
		return fmt.Sprintf("hand over to %s (%s)", a.To.ID, a.Why)
	case Nominate:
		return "nominate " + a.ID
	case Campaign:
		return fmt.Sprint("campaign, unless n1 has voted after term ", a.Term)
	case Poll:
		words := []string{"poll"}
		for _, p := range a.Peers {
			words = append(words, p.ID)
		}
		return strings.Join(words, " ")
	case ProbeLink:
		return "probe the link to " + a.ID
	case ProbeSync:
		return "probe the disk of " + a.ID
	case SampleDisk:
		return "sample the disk"
	case Redial:
		return "redial " + a.ID
	}
	panic(a)
}
