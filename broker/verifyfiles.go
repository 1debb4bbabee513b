package broker

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"rmq/broker/lite"
	"rmq/engine/storetool"
	"rmq/internal/vfs"
	"rmq/replication/ha"
	"rmq/replication/raftlog"
)

// VerifyFiles checks the files that a broker keeps in its store beside those of the engine: metadata, epochs, raft's
// files and the index of lite topics. It changes nothing. The result is for [storetool.VerifyOptions.Others].
func VerifyFiles(fsys vfs.FS, root string) (findings []storetool.Finding) {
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
	add(storetool.KindConfig, verifyConfig(fsys, path.Join(root, "config")))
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

// checkedFiles are the documents in config that a broker reads, and whether each is a table with an origin.
var checkedFiles = map[string]bool{
	topicsName:       true,
	groupsName:       true,
	offsetsName:      true,
	delayOffsetName:  true,
	timerName:        true,
	locksName:        true,
	usersName:        true,
	modesName:        true,
	sharedConfigName: false,
	boundsName:       false,
	onlineName:       false,
	strings.TrimSuffix(keptChangesName, ".json"): false,
}

// verifyConfig returns the reason for each corrupt document in dir, and for each corrupt .bak, by path.
func verifyConfig(fsys vfs.FS, dir string) map[string]error {
	bad := map[string]error{}
	for name, isTable := range checkedFiles {
		file, backup := readWithBackup(fsys, path.Join(dir, name+".json"))
		for _, f := range []configFile{file, backup} {
			doc, line := splitSum(f.text)
			switch {
			case f.missing(), f.path == backup.path && errors.Is(f.err, errEmptyFile):
				continue
			case f.err != nil:
			case isTable:
				_, _, f.err = readTableFile(name, f.text)
			case line != nil && !bytes.Equal(line, sumLine(file.path, doc)):
				f.err = errChecksum
			default:
				f.err = validJSON(doc)
			}
			if f.err != nil {
				bad[f.path] = f.err
			}
		}
	}
	return bad
}
