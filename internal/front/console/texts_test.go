package console

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode"

	"github.com/stretchr/testify/require"
)

var (
	quoted       = regexp.MustCompile(`"((?:[^"\\]|\\.)*)"`)
	anyAction    = regexp.MustCompile(`\{\{[^}]*\}\}`)
	element      = regexp.MustCompile(`<[^>]*>`)
	visibleValue = regexp.MustCompile(`(?:aria-label|placeholder|title|alt|data-label)="([^"]*)"`)
	verb         = regexp.MustCompile(`%(\[\d\])?.`)
)

// sources gives every quoted text of the templates and of the Go files, and those that are certainly for readers.
func sources(t *testing.T) (all, forReaders map[string]bool) {
	all, forReaders = map[string]bool{}, map[string]bool{}
	names, err := fs.Glob(files, "pages/*.html")
	require.NoError(t, err)
	for _, name := range names {
		page, err := files.ReadFile(name)
		require.NoError(t, err)
		for _, action := range anyAction.FindAllString(string(page), -1) {
			for i, q := range quoted.FindAllStringSubmatch(action, -1) {
				all[q[1]] = true
				if i == 0 && regexp.MustCompile(`^\{\{(t|none) "`).MatchString(action) {
					forReaders[q[1]] = true
				}
			}
		}
	}
	packages, err := parser.ParseDir(token.NewFileSet(), ".", func(f fs.FileInfo) bool { return !strings.HasSuffix(f.Name(), "_test.go") && f.Name() != "texts.go" }, 0) //nolint:staticcheck // one package, no build tags
	require.NoError(t, err)
	ast.Inspect(packages["console"], func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BasicLit:
			if n.Kind == token.STRING {
				all[unquote(t, n)] = true
			}
		case *ast.CallExpr:
			name := ""
			switch f := n.Fun.(type) {
			case *ast.Ident:
				name = f.Name
			case *ast.SelectorExpr:
				name = f.Sel.Name
			}
			if lit, ok := first(n.Args).(*ast.BasicLit); ok && name == "say" {
				forReaders[unquote(t, lit)] = true
				require.Len(t, n.Args, 1+len(verb.FindAllString(unquote(t, lit), -1)), "%s has another number of values", lit.Value)
			}
		}
		return true
	})
	for _, p := range pages {
		forReaders[p.title] = true
	}
	return all, forReaders
}

func first(args []ast.Expr) ast.Expr {
	if len(args) == 0 {
		return nil
	}
	return args[0]
}

func unquote(t *testing.T, lit *ast.BasicLit) string {
	text, err := strconv.Unquote(lit.Value)
	require.NoError(t, err)
	return text
}

// Proves that everything which the console says to a reader has both languages with the same values, and that the table has nothing else.
func TestEveryTextHasBothLanguages(t *testing.T) {
	all, forReaders := sources(t)
	require.Greater(t, len(forReaders), 100)
	for text := range forReaders {
		require.NotEmpty(t, texts[text], "say %q in Chinese too, in texts.go", text)
	}
	words := strings.Fields("master slave leader follower read-only none async sync raft CLUSTERING BROADCASTING COMMIT_MESSAGE ROLLBACK_MESSAGE UNKNOW All critical") // of brokers and clients
	for english, chinese := range texts {
		require.NotEmpty(t, chinese, english)
		require.True(t, all[english] || slices.Contains(words, english), "nothing says %q any more", english)
		want, have := verb.FindAllString(english, -1), verb.FindAllString(chinese, -1)
		for i := range have {
			have[i] = regexp.MustCompile(`\[\d\]`).ReplaceAllString(have[i], "")
		}
		slices.Sort(want)
		slices.Sort(have)
		require.Equal(t, want, have, "%q and %q have other values", english, chinese)
		for _, v := range want {
			require.Contains(t, []string{"%s", "%q"}, v, "numbers and times are written for the reader before they get into %q", english)
		}
	}
}

// Proves that no word stands in a template past the table.
func TestTemplatesHaveNoTextOfTheirOwn(t *testing.T) {
	names, err := fs.Glob(files, "pages/*.html")
	require.NoError(t, err)
	units := regexp.MustCompile(`\b(ms|MiB)\b`)
	commands := regexp.MustCompile(`<code>mqadmin [^<]*</code>|中文|English|<title>.*</title>`) // names and what is typed
	for _, name := range names {
		page, err := files.ReadFile(name)
		require.NoError(t, err)
		text := commands.ReplaceAllString(string(page), "")
		text = anyAction.ReplaceAllString(text, "")
		for _, value := range visibleValue.FindAllStringSubmatch(text, -1) {
			require.False(t, strings.ContainsFunc(value[1], unicode.IsLetter), "%s: %q is in one language", name, value[1])
		}
		for line := range strings.Lines(units.ReplaceAllString(element.ReplaceAllString(text, " "), "")) {
			require.False(t, strings.ContainsFunc(line, unicode.IsLetter), "%s: %q is in one language", name, strings.TrimSpace(line))
		}
	}
}
