package api

import (
	"bytes"
	"flag"
	"fmt"
	"go/ast"
	"go/doc"
	"go/format"
	"go/parser"
	"go/printer"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "write the comments of engine/aliases.go")

// source is a parsed package.
type source struct {
	*doc.Package
	fset  *token.FileSet
	files []*ast.File
}

func parsePackage(t *testing.T, importPath string) source {
	s := source{fset: token.NewFileSet()}
	names, err := filepath.Glob("../.." + strings.TrimPrefix(importPath, "rmq") + "/*.go")
	require.NoError(t, err)
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			f, err := parser.ParseFile(s.fset, name, nil, parser.ParseComments)
			require.NoError(t, err)
			s.files = append(s.files, f)
		}
	}
	s.Package, err = doc.NewFromFiles(s.fset, s.files, importPath)
	require.NoError(t, err)
	return s
}

// describe returns the doc comment of a type, followed by its exported fields and methods as a block of code.
func (s source) describe(t *testing.T, name string) string {
	i := slices.IndexFunc(s.Types, func(d *doc.Type) bool { return d.Name == name })
	require.GreaterOrEqual(t, i, 0, "%s has no type %s", s.ImportPath, name)
	d := s.Types[i]

	var code bytes.Buffer
	layout := printer.Config{Mode: printer.UseSpaces | printer.TabIndent, Tabwidth: 8}
	require.NoError(t, layout.Fprint(&code, s.fset, d.Decl))
	for _, m := range d.Methods {
		if m.Name != "Error" && m.Name != "Unwrap" {
			code.WriteString("\n\n" + prefixLines("// ", m.Doc))
			require.NoError(t, layout.Fprint(&code, s.fset, m.Decl))
		}
	}
	return prefixLines("// ", d.Doc+"\n") + prefixLines("//\t", code.String()+"\n")
}

func prefixLines(prefix, text string) (out string) {
	for line := range strings.Lines(text) {
		out += strings.TrimSpace(prefix+line) + "\n"
	}
	return out
}

// Proves that `go doc` shows the fields and methods of every type. It does not follow an alias, so the comment of
// each must repeat the declaration.
func TestAliasesShowTheirFields(t *testing.T) {
	const dir = "engine"
	aliasesFile := "../../" + dir + "/aliases.go"
	have, err := os.ReadFile(aliasesFile)
	require.NoError(t, err)
	text := regexp.MustCompile(`(?s)^.*?\nimport (\(.*?\)|".*?")\n`).FindString(string(have))

	whole := parsePackage(t, "rmq/"+dir)
	parts := map[string]source{}
	for _, d := range whole.Types {
		spec := d.Decl.Specs[0].(*ast.TypeSpec)
		target, ok := spec.Type.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		require.Equal(t, "aliases.go", filepath.Base(whole.fset.File(spec.Pos()).Name()), "move %s there", d.Name)
		part := fmt.Sprint(target.X)
		if parts[part].Package == nil {
			i := slices.IndexFunc(whole.Imports, func(p string) bool { return path.Base(p) == part })
			parts[part] = parsePackage(t, whole.Imports[i])
		}
		text += fmt.Sprintf("\n%stype %s = %s.%s\n", parts[part].describe(t, target.Sel.Name), d.Name, part, target.Sel)
	}

	want, err := format.Source([]byte(text))
	require.NoError(t, err)
	if *update {
		require.NoError(t, os.WriteFile(aliasesFile, want, 0o644))
		return
	}
	require.Equal(t, string(want), string(have), "run `go test ./test/api -run Aliases -update`")
}
