package failover

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/witness"
)

// steps are the verbs of a script. One that is not possible does nothing.
var steps = map[string]func(n, peer *node){
	"dials":     (*node).dial,
	"reads":     func(n, peer *node) { n.to(peer, 0).read() },
	"reads-old": func(n, peer *node) { n.to(peer, 1).read() },
	"sends":     func(n, peer *node) { n.to(peer, 0).sendRecord() },
	"talks":     talk,
	"joins": func(n, peer *node) {
		n.dial(peer)
		talk(n, peer)
	},
	"leaves": func(n, _ *node) { n.m.Leave(n.m.v.Session) },
	"appends": func(n, _ *node) {
		if n.leads {
			n.log = append(n.log[:len(n.log):len(n.log)], record{n.w.next(), n.saved.Heard})
		}
	},
	"pairs": func(n, peer *node) {
		if c := n.to(peer, 0); c.streams && !c.closed {
			_ = n.m.Pair(Candidate[*conn]{c, c.peer, c.confirmed}, n.w.ticket())
		}
	},
	"renews":   func(n, _ *node) { n.m.Renew(n.w.ticket()) },
	"releases": func(n, _ *node) { n.m.Release() },
	"claims":   func(n, _ *node) { n.claim() },
	"learns": func(n, _ *node) {
		for _, f := range n.responses {
			f()
		}
		n.responses = nil
	},
	"restarts-witness": func(n, _ *node) { n.w.witness = witness.New() },
	"restarts":         func(n, _ *node) { n.restart(n.disk) },
	"loses-power": func(n, _ *node) {
		d := n.disk
		d.truncate(d.synced)
		n.restart(d)
	},
	"loses-disk": func(n, _ *node) {
		n.w.damaged = true
		n.restart(disk{id: fmt.Sprint(n.name, n.w.next())})
	},
	"fails-before-save": func(n, _ *node) { n.nextSave = func(Saved) {} },
	"fails-after-save":  func(n, _ *node) { n.nextSave = func(s Saved) { n.file = s } },
	"is-backed-up":      func(n, _ *node) { n.backup = n.disk },
	"is-restored": func(n, _ *node) {
		n.w.damaged = true
		n.restart(n.backup)
	},
}

// talk delivers what two nodes have for each other.
func talk(n, peer *node) {
	for range 6 {
		for _, c := range []*conn{n.to(peer, 0), peer.to(n, 0)} {
			c.sendRecord()
			c.read()
		}
	}
}

// play runs steps such as "A dials B; B reads A", and returns the promises that they break.
func (w *world) play(script string) string {
	for step := range strings.SplitSeq(script, ";") {
		words := append(strings.Fields(step), "")
		steps[words[1]](w.nodes[words[0]], w.nodes[words[2]])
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
		"11 configuration":     {with(configLeads), twoMasters, paired + bWins + "; A restarts"},
		"11 empty master":      {with(emptyLeads), twoMasters, paired + bWins + "; A loses-disk"},
	} {
		t.Run(name, func(t *testing.T) {
			require.Empty(t, newWorld(weakening{noEpochs: tc.noEpochs}).play(tc.script))
			require.Contains(t, newWorld(tc.weakening).play(tc.script), tc.broken)
		})
	}
}

// Proves the promises for random scripts, with saves that fail and crashes after them.
func TestRandomScripts(t *testing.T) {
	rng := rand.New(rand.NewPCG(labtest.Seed(t), 0))
	verbs := strings.Fields(strings.Repeat("dials reads reads sends talks joins appends pairs pairs learns claims leaves ", 4) +
		"renews renews releases releases reads-old restarts-witness restarts loses-power fails-before-save fails-after-save loses-disk")
	changes := 0
	rounds := labtest.Sample(t, 750, 3000)
	for round := range rounds {
		w := newWorld(weakening{})
		script := []string{"B joins A", "A pairs B", "A talks B"}[:round%4]
		for _, step := range script {
			w.play(step)
		}
		for range 150 { // most rounds leave out the last verbs, after which a pair may wait for good
			who := rng.Perm(2 + rng.IntN(2)*(round/4%2))
			step := fmt.Sprintf("%s %s %s", names[who[0]], verbs[rng.IntN(len(verbs)-round%5)], names[who[1]])
			if rng.IntN(12) == 0 { // chance alone seldom makes a pair
				step = strings.NewReplacer("A", names[who[0]], "B", names[who[1]]).Replace("B leaves;" + paired + "A renews")
			}
			script = append(script, step)
			if broken := w.play(step); broken != "" {
				t.Fatalf("%s: %s", broken, strings.Join(shrink(script), "; "))
			}
		}
		if w.nodes["B"].leads {
			changes++
		}
	}
	require.Greater(t, changes, rounds/30, "the scripts hardly change the master")
}

// shrink drops the steps that a failure does not need.
func shrink(script []string) []string {
	for i := len(script) - 1; i >= 0; i-- {
		shorter := append(script[:i:i], script[i+1:]...)
		if newWorld(weakening{}).play(strings.Join(shorter, ";")) != "" {
			return shrink(shorter)
		}
	}
	return script
}
