package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"rmq/internal/config"
)

// parseSize reads a size, see [config.ParseSize].
func parseSize(flag, s string) (int64, error) {
	n, err := config.ParseSize(s)
	if err != nil || n < 0 || n > 1<<60 {
		return 0, usage("--%s=%s is not a size: use a number with B, KiB, MiB or GiB, such as 1KiB", flag, s)
	}
	return n, nil
}

func parseDuration(flag, s string) (time.Duration, error) {
	d, err := time.ParseDuration(s)
	if err != nil || d < 0 {
		return 0, usage("--%s=%s is not a duration: use a number with ms, s, m or h, such as 10s", flag, s)
	}
	return d, nil
}

func parseInt(flag, s string) (int, error) {
	n, err := strconv.Atoi(strings.TrimSpace(s))
	if err != nil {
		return 0, usage("--%s=%s is not a whole number: use one such as 64", flag, s)
	}
	return n, nil
}

// list splits the levels of a factor at commas.
func list(flag, s string) ([]string, error) {
	var out []string
	for _, v := range strings.Split(s, ",") {
		v = strings.TrimSpace(v)
		if v == "" {
			return nil, usage("--%s=%s has an empty level: separate levels by single commas", flag, s)
		}
		out = append(out, v)
	}
	return out, nil
}

// levels parses every level of a factor.
func levels[T any](flag, s string, parse func(flag, s string) (T, error)) ([]T, error) {
	words, err := list(flag, s)
	if err != nil {
		return nil, err
	}
	out := make([]T, 0, len(words))
	for _, w := range words {
		v, err := parse(flag, w)
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

// word is the parser for levels that are taken as typed.
func word(_, s string) (string, error) {
	return s, nil
}

// remote matches a path on another host, as rsync, ssh and mount write it.
var remote = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9+.-]*://|[^/]+:)`)

// localPath refuses a path on another host. It would become a folder of that name on the local disk, and the wrong disk
// would be measured.
func localPath(flag, path string) error {
	if !remote.MatchString(path) || filepath.VolumeName(path) != "" {
		return nil
	}
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	return usage("--%s=%s is on another host: mount it and name the folder here, or write ./%s for a local one",
		flag, path, path)
}
