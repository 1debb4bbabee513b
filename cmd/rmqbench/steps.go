package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"rmq/internal/bench/sweep"
	"rmq/internal/measure/results"
)

// stepName matches folders that make report writes. They have different loads, so they are not read as one run.
var stepName = regexp.MustCompile(`^((vs|modes|failover|powercut)-.*|main|durability|brokers|engine|reads|topics)$`)

func isRun(dir string) bool {
	has := func(name string) bool { return results.Has(dir, name) }
	return has(results.ManifestFile) || slices.ContainsFunc(results.OlderFiles, has)
}

func hasSteps(dir string) bool {
	entries, _ := os.ReadDir(dir) // the caller then opens dir as a run, and reports that
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.IsDir() && stepName.MatchString(e.Name()) })
}

// tablesOfSteps returns the tables of the run in each folder of dir, as Markdown. A sweep over topics counts as one.
func tablesOfSteps(dir string) []byte {
	var b bytes.Buffer
	entries, _ := os.ReadDir(dir) // hasSteps has read it
	for _, e := range entries {
		folder := filepath.Join(dir, e.Name())
		if !isRun(folder) {
			if tables := sweep.ReadTopics(folder).Tables; tables != "" {
				fmt.Fprintf(&b, "## %s\n\n%s\n", e.Name(), tables)
			}
			continue
		}
		fmt.Fprintf(&b, "## %s\n\n", e.Name())
		r, err := openRun(folder)
		if err == nil {
			err = r.PublishTables(&b)
		}
		if err != nil {
			fmt.Fprintf(&b, "Not shown: %v\n", err)
		}
		b.WriteString("\n")
	}
	return b.Bytes()
}
