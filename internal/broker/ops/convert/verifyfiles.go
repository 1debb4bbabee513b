package convert

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"rmq/engine/storetool"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/addon/receive/lite"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/tables"
	"rmq/internal/replica/ha"
	"rmq/internal/replica/raftlog"
)

// VerifyFiles implements [broker.VerifyFiles]. specs are the tables that a broker has.
func VerifyFiles(fsys vfs.FS, root string, specs []tables.Spec) (findings []storetool.Finding) {
	add := func(kind string, bad map[string]error) {
		for _, name := range slices.Sorted(maps.Keys(bad)) {
			findings = append(findings, storetool.Finding{
				Severity: storetool.Fault,
				Kind:     kind,
				Path:     name,
				Offset:   -1,
				Pos:      -1,
				Text:     fmt.Sprintf("%v: a broker replaces it if it has another source", bad[name]),
			})
		}
	}
	add(storetool.KindConfig, verifyConfig(fsys, path.Join(root, "config"), specs))
	add(storetool.KindStamp, ha.VerifyFiles(fsys, root))
	add(storetool.KindStamp, raftlog.VerifyFiles(fsys, root))

	dir := path.Join(root, "rmq", "lite")
	topics, _ := fsys.ReadDir(dir) // most stores have none
	for _, e := range topics {
		name := path.Join(dir, e.Name())
		if err := lite.Verify(fsys, name); err != nil && e.IsDir() {
			add(storetool.KindIndex, map[string]error{name: err})
		}
	}
	return findings
}

// verifyConfig returns the reason for each corrupt document in dir, and for each corrupt .bak, by path.
func verifyConfig(fsys vfs.FS, dir string, specs []tables.Spec) map[string]error {
	// The documents that a broker reads, and whether each is a table with an origin.
	checkedFiles := map[string]bool{
		clients.BoundsName:   false,
		names.OnlineName:     false,
		names.BucketEndsName: false,
		strings.TrimSuffix(names.KeptChangesName, ".json"): false,
	}
	for _, t := range specs {
		if !t.LogOnly {
			checkedFiles[t.Name] = !t.OwnFile
		}
	}

	bad := map[string]error{}
	for name, isTable := range checkedFiles {
		file, backup := tables.ReadWithBackup(fsys, path.Join(dir, name+".json"))
		for _, f := range []tables.ConfigFile{file, backup} {
			doc, line := tables.SplitSum(f.Text)
			switch {
			case f.Missing(), f.Path == backup.Path && errors.Is(f.Err, tables.ErrEmptyFile):
				continue
			case f.Err != nil:
			case isTable:
				_, _, f.Err = tables.ReadTableFile(name, f.Text)
			case line != nil && !bytes.Equal(line, tables.SumLine(file.Path, doc)):
				f.Err = tables.ErrChecksum
			default:
				f.Err = tables.ValidJSON(doc)
			}
			if f.Err != nil {
				bad[f.Path] = f.Err
			}
		}
	}
	return bad
}
