//go:build !linux

package harness

import "errors"

// dropCache fails, so that no read from the page cache is reported as one from the disk.
func dropCache(string) error {
	return errors.New("only Linux can take files out of the page cache: measure cold reads there")
}
