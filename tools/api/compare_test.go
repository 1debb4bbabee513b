package api

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

func incompatible(r apidiff.Report) (lines []string) {
	for _, change := range r.Changes {
		if !change.Compatible {
			lines = append(lines, change.Message)
		}
	}
	return lines
}

// move is a type that another package has now, while its old name is an alias of it.
type move struct{ pkg, name, to string }

// breaks lists what keeps programs that use before from building with now. apidiff takes two types of different
// packages for different types. Here a type may move if its old package keeps an alias: it is then compared
// where it is now.
func breaks(before, now *module) []string {
	all := incompatible(apidiff.ModuleChanges(&before.public, &now.public))
	var moves []move
	forward := regexp.MustCompile(`^\./([^\s.]+)\.(\w+): changed from (\w+) to (` + regexp.QuoteMeta(now.public.Path) + `/\S+)\.(\w+)$`)
	for _, line := range all {
		if m := forward.FindStringSubmatch(line); m != nil && m[2] == m[3] && m[2] == m[5] {
			moves = append(moves, move{now.public.Path + "/" + m[1], m[2], m[4]})
		}
	}
	found := map[string]bool{}
	for _, line := range all {
		found[strings.TrimPrefix(line, "./")] = !sameButMoved(line, moves)
	}
	for _, m := range moves {
		for _, line := range incompatible(apidiff.Changes(before.all[m.pkg], now.all[m.to])) {
			if regexp.MustCompile(`^\(?\*?`+m.name+`\b`).MatchString(line) && !sameButMoved(line, moves) {
				found[strings.TrimPrefix(m.pkg, now.public.Path+"/")+"."+line] = true
			}
		}
	}
	maps.DeleteFunc(found, func(_ string, broken bool) bool { return !broken })
	return slices.Sorted(maps.Keys(found))
}

// sameButMoved reports whether a line of apidiff says "changed from A to B" where B is A with the present
// names of moved types.
func sameButMoved(line string, moves []move) bool {
	_, change, ok := strings.Cut(line, ": changed from ")
	for _, m := range moves {
		for _, name := range []string{m.pkg, m.to} {
			change = regexp.MustCompile(`\b`+regexp.QuoteMeta(name+"."+m.name)+`\b`).ReplaceAllLiteralString(change, m.name)
		}
	}
	half := (len(change) - len(" to ")) / 2
	return ok && half > 0 && change == change[:half]+" to "+change[:half]
}
