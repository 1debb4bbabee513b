package role

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/replica/ha/internal/failover"
)

// steps are the verbs of a script. A step that is not possible does nothing.
var steps = map[string]func(w *world, i, peer int){
	"dials":     (*world).dial,
	"reads":     onConn(0, (*world).read),
	"reads-old": onConn(1, (*world).read),
	"sends":     onConn(0, func(w *world, c int) { w.sendRecord(c) }),
	"talks":     talk,
	"joins": func(w *world, i, peer int) {
		w.dial(i, peer)
		talk(w, i, peer)
	},
	"leaves":  func(w *world, i, _ int) { _ = w.do(i, leave{}) },
	"appends": func(w *world, i, _ int) { w.append(i) },
	"pairs": onConn(0, func(w *world, c int) {
		if e := &w.ends[c]; e.streams && !e.closed && w.nodes[e.node].m.s.Phase == failover.Alone {
			w.tick(e.node, Tick{Links: []Link{eager(w.link(c))}})
		}
	}),
	"renews": func(w *world, i, _ int) {
		if c, ok := w.nodes[i].m.s.Session.(int); ok && w.nodes[i].leads {
			w.tick(i, Tick{Links: []Link{eager(w.link(c))}})
		}
	},
	"releases": func(w *world, i, _ int) {
		for _, l := range w.links(i) {
			if w.nodes[i].m.s.Phase == failover.Slave {
				_ = w.do(i, CannotStore{l.Conn})
			}
			_ = w.do(i, HandOver{l})
		}
	},
	"claims":           func(w *world, i, _ int) { w.claim(i, w.nodes[i].m.s.Ticket) },
	"learns":           func(w *world, i, _ int) { w.learn(i) },
	"restarts-witness": func(w *world, _, _ int) { w.restartWitness() },
	"restarts":         func(w *world, i, _ int) { w.restart(i, w.nodes[i].disk) },
	"loses-power":      func(w *world, i, _ int) { w.restart(i, w.nodes[i].truncated(w.nodes[i].synced)) },
	"loses-disk": func(w *world, i, _ int) {
		w.restart(i, w.newDisk(i))
	},
	"fails-before-save": func(w *world, i, _ int) { w.nodes[i].failing = 1 },
	"fails-after-save":  func(w *world, i, _ int) { w.nodes[i].failing = 2 },
	"is-backed-up":      func(w *world, i, _ int) { w.nodes[i].backup = new(w.nodes[i].disk) },
	"is-restored": func(w *world, i, _ int) {
		w.damaged = true
		w.restart(i, *w.nodes[i].backup)
	},
}

func (w *world) newDisk(i int) disk {
	w.damaged = true
	w.nodes[i].had = len(w.nodes[i].log)
	return disk{id: w.nodes[i].id + "'", file: file{past: Past{New: true}}}
}

func onConn(age int, f func(w *world, c int)) func(w *world, i, peer int) {
	return func(w *world, i, peer int) {
		if c := w.to(i, peer, age); c >= 0 {
			f(w, c)
		}
	}
}

// eager makes a slave look ready for a ticket, whatever its true state.
func eager(l Link) Link {
	l.Willing = true
	l.Polled = true
	l.KeepsUp = true
	l.Better = true
	return l
}

// talk delivers what two nodes have for each other.
func talk(w *world, i, peer int) {
	for range 6 {
		for _, c := range []int{w.to(i, peer, 0), w.to(peer, i, 0)} {
			if c >= 0 {
				w.sendRecord(c)
				w.read(c)
			}
		}
	}
}

const names = "ABC"

func scripted(weak weakening) *world {
	return newWorld(weak, Config{Failover: true, EpochStep: 1}, len(names))
}

// play runs steps such as "A dials B; B reads A", and returns the guarantees that they break.
func (w *world) play(script string) string {
	for step := range strings.SplitSeq(script, ";") {
		words := append(strings.Fields(step), "")
		steps[words[1]](w, strings.Index(names, words[0]), strings.Index(names, words[2]))
		w.check()
	}
	return w.broken
}

const (
	paired  = "B joins A; A pairs B; A talks B;"
	twice   = paired + "A appends; A talks B;" // a message with two copies
	aWins   = "A claims; A learns"
	bWins   = "B claims; B learns"
	rematch = "A leaves; B leaves; B joins A; A joins B"
)

// Proves that each script keeps the promises under the rules, and breaks one if a rule is weakened.
func TestEachRuleIsNeeded(t *testing.T) {
	with := func(f flaw) weakening { return weakening{flaw: f} }
	for name, tc := range map[string]struct {
		weakening
		broken, script string
	}{
		"1 no confirmation": {with(ackUnconfirmed), loss, paired + "A appends;" + bWins},
		"2 two grants":      {weakening{grantBoth: true}, twoMasters, paired + aWins + ";" + bWins},
		"2 same run":        {weakening{ignoreRun: true}, twoMasters, paired + aWins + "; A restarts-witness;" + bWins},
		"3 stored ticket":   {weakening{ticketOnDisk: true}, loss, twice + "A loses-power;" + aWins},
		"4 no sync":         {with(noSync), loss, twice + aWins + "; A loses-power"},
		"4 alone is not saved": {weakening{flaw: aloneUnsaved, noEpochs: true}, loss,
			paired + "A appends; A appends;" + bWins + "; B appends; B restarts;" + rematch},
		"5 early ticket":        {with(offerEarly), stuck, "B dials A; A reads B; A pairs B"},
		"5 paired is not saved": {with(pairedUnsaved), twoMasters, paired + "A restarts;" + bWins},
		"5 ticket overtakes":    {with(ticketOvertakes), loss, "B joins A; A appends; A pairs B; B reads A;" + bWins},
		"6 old ticket is kept":  {with(renewKeepsOld), twoMasters, paired + "A renews; B reads A;" + aWins + ";" + bWins},
		"6 new ticket at once":  {with(renewAtOnce), twoMasters, paired + "A renews;" + aWins + ";" + bWins},
		"7 late hello": {with(staleHello), loss,
			"B dials A; A reads B;" + twice + "B leaves; B reads-old A; A loses-power;" + rematch},
		"8 log beats alone": {weakening{flaw: longerBeatsAlone, noEpochs: true}, loss,
			"B joins A; A appends; A appends; A talks B; A loses-power; A appends; B leaves; A joins B"},
		"8 epoch file decides": {with(epochLeads), loss,
			twice + "A leaves; B leaves; B dials A; A reads B; A loses-power;" + rematch},
		"8 length decides": {with(lengthOnly), loss,
			paired + "A appends; A is-backed-up; A loses-power; B leaves; B joins A; A appends; A talks B; A is-restored;" + rematch},
		"8 any two decide":     {with(anyPartner), loss, "A appends; C joins B"},
		"9 epoch is not saved": {with(epochUnsaved), epochTwice, paired + "A releases; B reads A"},
		"9 older epoch": {with(spareFollowsAny), stuck,
			paired + bWins + "; C joins B; B pairs C; C leaves; C joins A"},
		"10 ticket is kept":    {with(giverKeepsTicket), twoMasters, paired + "B releases; A reads B;" + bWins},
		"10 still reading":     {with(giverListens), twoMasters, paired + "A releases; B releases; A talks B"},
		"10 release overtakes": {with(releaseOvertakes), loss, "B joins A; A appends; A pairs B; A releases; B reads A"},
		"10 release in doubt": {with(doubtIgnored), twoMasters,
			paired + "B fails-after-save; A releases; B reads A; B dials A; B fails-before-save; B talks A; B restarts"},
		"11 configuration": {with(configLeads), twoMasters, paired + bWins + "; A restarts"},
		"11 empty master":  {with(emptyLeads), twoMasters, paired + bWins + "; A loses-disk"},
	} {
		t.Run(name, func(t *testing.T) {
			require.Empty(t, scripted(weakening{noEpochs: tc.noEpochs}).play(tc.script))
			require.Contains(t, scripted(tc.weakening).play(tc.script), tc.broken)
		})
	}
}

// Proves that a master that may stop stays alone until it has ended, and so leads at its next start without its slave.
func TestStoppingMasterStaysAlone(t *testing.T) {
	w := scripted(weakening{})
	w.play("B joins A")
	links := w.links(0)
	links[0].Fitness = Stopping
	require.NoError(t, w.do(0, Stop{Links: links}))
	require.Empty(t, w.play("A pairs B; A restarts"))
	require.True(t, w.nodes[0].leads)
}

// Proves the promises for random scripts, with saves that fail and crashes after them.
func TestRandomScripts(t *testing.T) {
	rng := rand.New(rand.NewPCG(labtest.Seed(t), 0))
	verbs := strings.Fields(strings.Repeat("dials reads reads sends talks joins appends pairs pairs learns claims leaves ", 4) +
		"renews renews releases releases reads-old restarts-witness restarts loses-power fails-before-save fails-after-save loses-disk")
	changes := 0
	rounds := labtest.Sample(t, 750, 3000)
	for round := range rounds {
		w := scripted(weakening{})
		script := []string{"B joins A", "A pairs B", "A talks B"}[:round%4]
		for _, step := range script {
			w.play(step)
		}
		for range 150 { // most rounds leave out the last verbs, after which a pair may wait for good
			who := rng.Perm(2 + rng.IntN(2)*(round/4%2))
			step := fmt.Sprintf("%c %s %c", names[who[0]], verbs[rng.IntN(len(verbs)-round%5)], names[who[1]])
			if rng.IntN(12) == 0 { // chance alone seldom makes a pair
				step = strings.NewReplacer("A", names[who[0]:][:1], "B", names[who[1]:][:1]).Replace("B leaves;" + paired + "A renews")
			}
			script = append(script, step)
			if broken := w.play(step); broken != "" {
				t.Fatalf("%s: %s", broken, strings.Join(shrink(script), "; "))
			}
		}
		if w.nodes[1].leads {
			changes++
		}
	}
	require.Greater(t, changes, rounds/30, "the scripts hardly change the master")
}

// shrink drops the steps that a failure does not need.
func shrink(script []string) []string {
	for i := len(script) - 1; i >= 0; i-- {
		shorter := append(script[:i:i], script[i+1:]...)
		if scripted(weakening{}).play(strings.Join(shorter, ";")) != "" {
			return shrink(shorter)
		}
	}
	return script
}
