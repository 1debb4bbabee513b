package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"rmq/internal/factor"
)

// ofFlag returns a parser whose errors name the flag.
func ofFlag[T any](parse func(string) (T, error)) func(flag, s string) (T, error) {
	return func(flag, s string) (T, error) {
		v, err := parse(s)
		if err != nil {
			err = usage("--%s=%s %v", flag, s, err)
		}
		return v, err
	}
}

var (
	parseSize     = ofFlag(factor.Size)
	parseDuration = ofFlag(factor.Duration)
	parseInt      = ofFlag(factor.Int)
)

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
