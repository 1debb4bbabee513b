//go:build !linux

package harness

import "errors"

// DropCache fails, so that no read from the page cache is reported as one from the disk.
func DropCache(string) error {
	return errors.New("only Linux can take files out of the page cache: measure cold reads there")
}
