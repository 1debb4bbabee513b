// Package results names the settings and the runs of a benchmark. A run is a directory, whose files are the interface for
// other programs: see docs/reference/exports.md. The implementation is in internal/measure/results.
package results

import "rmq/internal/measure/results"

// Cell is one setting of all factors. Its fields are the flags of rmqbench run: Driver, Flush, Repl, Write, Topics, Queues,
// SizeBytes, Producers, Window, Rate, Arrival, Keys, Entropy and Consumers; Extra has further factors by name.
type Cell = results.Cell

// Store is the directory of one run.
type Store struct{ dir string }

// Open opens the directory of a run. It fails if the manifest is missing, corrupt or of another schema.
func Open(dir string) (*Store, error) {
	if _, err := results.Open(dir); err != nil {
		return nil, err
	}
	return &Store{dir}, nil
}

// Dir returns the directory.
func (s *Store) Dir() string { return s.dir }
