package api

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/exp/apidiff"
)

// packages are by import path.
type packages map[string]*types.Package

// Import implements [types.Importer]. The standard library has its own copies of some modules.
func (all packages) Import(path string) (*types.Package, error) {
	if p := all[path]; p != nil {
		return p, nil
	}
	return all["vendor/"+path], nil
}

// listed is a package in the output of go list.
type listed struct {
	ImportPath, Name, Dir string
	GoFiles               []string
	Standard, DepOnly     bool
}

// standard is the same for all modules.
var standard = packages{"unsafe": types.Unsafe}

// load checks the declarations of the module in dir. It returns the packages that other modules can import.
// That takes seconds, and compiling it a minute.
func load(t *testing.T, dir, path string) *apidiff.Module {
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-json=ImportPath,Name,Dir,GoFiles,Standard,DepOnly", "./...")
	list.Dir = dir
	list.Env = append(list.Environ(), "CGO_ENABLED=0")
	list.Stderr = t.Output()
	out, err := list.Output()
	require.NoError(t, err)

	m := &apidiff.Module{Path: path}
	all := packages{}
	for in := json.NewDecoder(bytes.NewReader(out)); in.More(); {
		var p listed
		require.NoError(t, in.Decode(&p))
		switch {
		case p.Standard:
			if standard[p.ImportPath] == nil {
				standard[p.ImportPath] = p.check(t, standard)
			}
			all[p.ImportPath] = standard[p.ImportPath]
		case p.Name != "main":
			all[p.ImportPath] = p.check(t, all)
			if !p.DepOnly && !slices.Contains(strings.Split(p.ImportPath, "/"), "internal") {
				m.Packages = append(m.Packages, all[p.ImportPath])
			}
		}
	}
	require.NotEmpty(t, m.Packages)
	return m
}

var positions = token.NewFileSet()

func (p listed) check(t *testing.T, imports packages) *types.Package {
	var files []*ast.File
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		files = append(files, f)
	}
	checker := types.Config{IgnoreFuncBodies: true, Importer: imports}
	checked, err := checker.Check(p.ImportPath, positions, files, nil)
	require.NoError(t, err)
	return checked
}
