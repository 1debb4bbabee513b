package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"
	"strconv"
)

// ReadFile reads a whole small file.
func ReadFile(fsys FS, name string) ([]byte, error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}

	b := make([]byte, st.Size())
	n, err := f.ReadAt(b, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if err == nil && n < len(b) {
		// Callers replace a file that is cut short, so the read must not only look like one.
		if st, err = f.Stat(); err == nil && st.Size() == int64(len(b)) {
			err = fmt.Errorf("%s has %d bytes, but a read ends at %d: check the disk", name, len(b), n)
		}
	}
	return b[:n], errors.Join(err, f.Close())
}

// ReadUncached is [ReadFile] from the disk rather than from the page cache.
func ReadUncached(fsys FS, name string) ([]byte, error) {
	if f, err := fsys.OpenFile(name, os.O_RDONLY, 0); err == nil {
		_ = errors.Join(f.DropCache(0, 0), f.Close()) // at worst the cache answers
	}
	return ReadFile(fsys, name)
}

// WriteSynced writes b to the front of a file and syncs it. It creates the file if it is missing,
// and passes flag and perm to OpenFile.
func WriteSynced(fsys FS, name string, flag int, perm fs.FileMode, b []byte) error {
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|flag, perm)
	if err != nil {
		return err
	}
	if len(b) > 0 {
		_, err = f.WriteAt(b, 0)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// ReplaceFile replaces the content of a file with b. It writes NAME.tmp and renames that, so a power cut
// leaves either the old content or the new.
func ReplaceFile(fsys FS, name string, b []byte) error {
	tmp := name + ".tmp"
	if err := WriteSynced(fsys, tmp, os.O_TRUNC, FileMode, b); err != nil {
		return err
	}
	if err := fsys.Rename(tmp, name); err != nil {
		return err
	}
	return fsys.SyncDir(path.Dir(name))
}

// Seal returns body after a line with its CRC-32 in eight hexadecimal digits.
func Seal(body []byte) []byte {
	header := fmt.Appendf(nil, "%08x\n", crc32.ChecksumIEEE(body))
	return append(header, body...)
}

// Unseal reverses [Seal]. It returns the body, and false if b is damaged.
func Unseal(b []byte) ([]byte, bool) {
	sum, body, ok := bytes.Cut(b, []byte("\n"))
	want, err := strconv.ParseUint(string(sum), 16, 32)
	wellFormed := ok && len(sum) == 8 && err == nil
	return body, wellFormed && uint32(want) == crc32.ChecksumIEEE(body)
}
