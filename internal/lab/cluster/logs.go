package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// SameLogs compares the segments of commit logs, one directory a replica, byte by byte up to a position. The replicas
// must have stopped. Retention may have removed more of one log than of another.
func SameLogs(dirs []string, upTo int64) error {
	var errs []error
	held := map[string]string{}         // segment to the first directory that has it
	begins := make([]string, len(dirs)) // the first segment of each replica
	for i, dir := range dirs {
		list, err := fs.Glob(os.DirFS(dir), "[0-9]*")
		if err != nil {
			return err
		}
		if len(list) == 0 {
			errs = append(errs, fmt.Errorf("%s holds no segment", dir))
			continue
		}
		begins[i] = list[0]
		for _, name := range list {
			start, err := strconv.ParseInt(name, 10, 64)
			if err != nil {
				return err
			}
			if start >= upTo {
				continue
			}

			// Equality is transitive, so it is enough to compare each copy with the first.
			other, ok := held[name]
			if !ok {
				held[name] = dir
				continue
			}
			at, err := firstDifference(filepath.Join(other, name), filepath.Join(dir, name), upTo-start)
			if err != nil {
				return err
			}
			if at >= 0 {
				errs = append(errs, fmt.Errorf("the log in %s differs from that in %s at position %d, below %d",
					dir, other, start+at, upTo))
			}
		}
	}

	// From its first segment on, a replica must have every segment that another one has.
	for _, name := range slices.Sorted(maps.Keys(held)) {
		for i, dir := range dirs {
			if begins[i] == "" || name < begins[i] {
				continue // reported above, or removed by retention
			}
			_, err := os.Stat(filepath.Join(dir, name))
			if errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, fmt.Errorf("segment %s is in %s, and not in %s", name, held[name], dir))
			} else if err != nil {
				return err
			}
		}
	}
	return errors.Join(errs...)
}

// firstDifference returns the offset at which two files differ within their first n bytes, or at which the shorter
// one ends; -1 if there is none.
func firstDifference(a, b string, n int64) (int64, error) {
	var files [2]*os.File
	for i, name := range []string{a, b} {
		f, err := os.Open(name)
		if err != nil {
			return 0, err
		}
		defer func() { _ = f.Close() }() // only read
		files[i] = f
	}

	const step = 1 << 20
	var bufs [2][step]byte
	for at := int64(0); at < n; at += step {
		var got [2][]byte
		for i, f := range files {
			k, err := f.ReadAt(bufs[i][:min(step, n-at)], at)
			if err != nil && !errors.Is(err, io.EOF) {
				return 0, err
			}
			got[i] = bufs[i][:k]
		}
		if bytes.Equal(got[0], got[1]) {
			// A short read is the last one: it reached n or the end of both files.
			if len(got[0]) < step {
				return -1, nil
			}
			continue
		}
		for i := range got[0] {
			if i >= len(got[1]) || got[0][i] != got[1][i] {
				return at + int64(i), nil
			}
		}
		// The first file is a prefix of the second.
		return at + int64(len(got[0])), nil
	}
	return -1, nil
}
