package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// riddle matches the wording that made comments hard to read: things that speak, and clauses as subjects.
var riddle = regexp.MustCompile(`(?i)\b(says?|tells?|knows?|hears?|stands?|lies|(is|are) (what|how|where|that of))\b`)

// habits counts the habits that make code hard to read.
type habits struct {
	lines     int
	longLines int // over 140 characters
	multiple  int // statements that assign several values
	words     int // of comments
	riddles   int
}

func (h *habits) add(t *testing.T, src []byte) {
	f, err := parser.ParseFile(token.NewFileSet(), "", src, parser.ParseComments|parser.SkipObjectResolution)
	require.NoError(t, err)
	if ast.IsGenerated(f) {
		return
	}
	for line := range strings.Lines(string(src)) {
		h.lines++
		if utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > 140 {
			h.longLines++
		}
	}
	for node := range ast.Preorder(f) {
		if a, ok := node.(*ast.AssignStmt); ok && len(a.Rhs) > 1 {
			h.multiple++
		}
	}
	for _, comment := range f.Comments {
		h.words += len(strings.Fields(comment.Text()))
		h.riddles += len(riddle.FindAllString(comment.Text(), -1))
	}
}

// Proves that these habits stay rare. Each is fine now and then, so the limits are rates, not bans.
func TestHabitsStayRare(t *testing.T) {
	labtest.Long(t)
	var h habits
	for _, name := range programs(t) {
		if under(name, "test") {
			continue
		}
		src, err := os.ReadFile(filepath.Join(root, name))
		require.NoError(t, err)
		h.add(t, src)
	}
	t.Logf("%+v", h)
	require.LessOrEqual(t, h.longLines, h.lines/2000, "break the lines over 140 characters")
	require.LessOrEqual(t, h.multiple, h.lines/1000, "write one assignment a line")
	require.LessOrEqual(t, h.riddles, h.words/2000, "rewrite comments that match %s: the subject does something", riddle)
}

// Proves that each habit is counted.
func TestHabitsAreFound(t *testing.T) {
	var h habits
	h.add(t, []byte("package x\n\n// f is what says so.\nfunc f() {\n\ta, b := 1, \""+strings.Repeat("b", 140)+"\"\n}\n"))
	require.Equal(t, habits{lines: 6, longLines: 1, multiple: 1, words: 5, riddles: 2}, h)
}
