package shape

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// maxBodiesBytes bounds a file of bodies, which stays in memory.
const maxBodiesBytes = 1 << 30

// ReadBodies returns the bodies in a file: its pieces of size bytes; with size 0 the lines of a file of JSON lines, or else the
// whole file as one.
func ReadBodies(path string, size int) (bodies [][]byte, err error) {
	if st, err := os.Stat(path); err == nil && st.Size() > maxBodiesBytes {
		return nil, fmt.Errorf("%s has %d MiB, the limit is %d: use a part of it", path, st.Size()>>20, maxBodiesBytes>>20)
	}
	text, err := os.ReadFile(path)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: name a file that can be read", err)
	case size > len(text):
		return nil, fmt.Errorf("%s has %d bytes and --size is %d: leave --size out", path, len(text), size)
	case size > 0:
		return slices.Collect(slices.Chunk(text[:len(text)-len(text)%size], size)), nil
	case !HasLines(path):
		return [][]byte{text}, nil
	}
	for line := range bytes.Lines(bytes.TrimPrefix(text, []byte("\uFEFF"))) {
		if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
			bodies = append(bodies, line)
		}
	}
	if len(bodies) == 0 {
		return nil, fmt.Errorf("%s has no line: give it one for each body", path)
	}
	return bodies, nil
}

// HasLines reports whether the name of a file marks it as JSON lines.
func HasLines(path string) bool {
	ext := strings.ToLower(filepath.Ext(path))
	return ext == ".jsonl" || ext == ".ndjson"
}

// MeanSize returns that of one body or more, in bytes.
func MeanSize(bodies [][]byte) int {
	total := 0
	for _, b := range bodies {
		total += len(b)
	}
	return (total + len(bodies)/2) / len(bodies)
}
