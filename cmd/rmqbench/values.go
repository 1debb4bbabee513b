package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"rmq/internal/measure/factor"
)

// value is a flag that is parsed when it is set. It keeps the text as typed, which manifests record and --resume compares.
type value struct {
	text  string
	parse func(text string) error // its error continues a sentence that begins with the flag and the text
}

func (v *value) String() string { return v.text }
func (v *value) Type() string   { return "string" }

func (v *value) Set(text string) error {
	v.text = text
	return v.parse(text)
}

// typed returns a flag that parses its text into *to.
func typed[T any](to *T, parse func(string) (T, error), byDefault string) *value {
	*to, _ = parse(byDefault) // it is valid
	return &value{byDefault, func(text string) (err error) {
		if *to, err = parse(text); err != nil && text == "" { // as from an unset variable in a script
			*to, err = parse(byDefault)
		}
		return err
	}}
}

// atLeast returns a parser of durations that rejects shorter ones.
func atLeast(least time.Duration, complaint string) func(string) (time.Duration, error) {
	return func(text string) (time.Duration, error) {
		d, err := factor.Duration(text)
		if err == nil && d < least {
			err = errors.New(complaint)
		}
		return d, err
	}
}

// orWord adds one word and its meaning to a parser.
func orWord[T any](parse func(string) (T, error), word string, means T) func(string) (T, error) {
	return func(text string) (T, error) {
		if text == word {
			return means, nil
		}
		return parse(text)
	}
}

// list splits the text of a flag as the levels of a factor.
func list(flag, text string) ([]string, error) {
	levels, err := factor.Named(flag).Levels(text)
	if err != nil {
		return nil, &exitError{exitUsage, err}
	}
	return levels, nil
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
