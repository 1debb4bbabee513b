// Command report writes the results of the fault tests into the documentation, whose directory is its argument. It runs
// in internal/lab/fault.
package main

import (
	"fmt"
	"os"
	"path/filepath"

	"rmq/internal/lab/fault"
	"rmq/internal/measure/report"
)

func main() {
	if err := write(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func write(docs string) error {
	results, err := fault.Load(".")
	if err != nil {
		return err
	}
	text, err := render(results)
	if err != nil {
		return err
	}
	err = os.WriteFile(filepath.Join(docs, "reference", "faults.md"), []byte(text), 0o644)
	if err != nil {
		return err
	}

	path := filepath.Join(docs, "reference", "costs.md")
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	page, err = report.ReplaceSection(page, recoverySection, []byte(renderRecovery(results)))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return os.WriteFile(path, page, 0o644)
}
