package console

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"strings"
	"unicode/utf8"

	"rmq/internal/base/config"
)

// passwords are the hashes of "name:password" of the operators.
type passwords [][sha256.Size]byte

// readPasswords reads a file with lines name:password. It skips blank lines and those that begin with #.
func readPasswords(name string) (passwords, error) {
	text, err := config.ReadText(name, config.HashComments)
	if err != nil {
		return nil, err
	}

	var all passwords
	lines := bufio.NewScanner(bytes.NewReader(text))
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if line == "" || line[0] == '#' {
			continue
		}
		user, password, ok := strings.Cut(line, ":")
		if !ok || user == "" || password == "" {
			return nil, fmt.Errorf("%s:%d: write name:password", name, n)
		}
		if strings.ContainsRune(line, utf8.RuneError) { // a # begins no comment inside a password
			return nil, fmt.Errorf("%s:%d: the text is not UTF-8: save the file as UTF-8", name, n)
		}
		all = append(all, sha256.Sum256([]byte(line)))
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s names no user: write a line name:password", name)
	}
	return all, nil
}

// has reports whether a user has this password. It compares with every entry, so that its duration leaks nothing.
func (p passwords) has(user, password string) bool {
	given := sha256.Sum256([]byte(user + ":" + password))
	found := 0
	for _, known := range p {
		found |= subtle.ConstantTimeCompare(given[:], known[:])
	}
	// With a colon in the name, a part of the password would get into the audit log.
	return found == 1 && !strings.Contains(user, ":")
}
