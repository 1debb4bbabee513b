package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// repaired is a broker whose scrubber has written sums, and has replaced the second message of a queue with a filler.
func (w *writer) repaired(dir string) (*Expected, error) {
	// Only records without a checksum get sums, and the engine alone writes such records.
	if _, err := w.engine(dir); err != nil {
		return nil, err
	}
	if err := corrupt(dir+"/store/commitlog/00000000000000000000", sample("Alone", 0, 1).Body); err != nil {
		return nil, err
	}
	nodes := map[string]map[string]string{"store": {}}
	return w.brokers(dir, syscall.SIGTERM, nodes, func(ctx context.Context, s *session) error {
		s.topic("Alone", "")

		// The command fails when it finds a loss.
		out, err := exec.CommandContext(ctx, w.work+"/bin/mqadmin", "scrub", "-b", s.addr, "--wait").CombinedOutput()
		if !bytes.Contains(out, []byte("started: 0 repaired, 1 lost")) {
			return errors.Join(fmt.Errorf("the scrubber must find one loss: %s", out), err)
		}
		return nil
	})
}

// corrupt overwrites the first occurrence of body in a segment with zeros.
func corrupt(segment string, body []byte) error {
	content, err := os.ReadFile(segment)
	if err != nil {
		return err
	}
	return os.WriteFile(segment, bytes.Replace(content, body, make([]byte, len(body)), 1), 0o644)
}

// bucket is a broker with a directory as its bucket. All expected messages have left its disk.
func (w *writer) bucket(dir string) (*Expected, error) {
	keys := map[string]string{
		"tieredStoreFilePath":           dir + "/bucket",
		"tieredStoreFileReservedTime":   files["fileReservedTime"],
		"tieredStoreGroupCommitSize":    "4096",
		"tieredStoreGroupCommitTimeout": "2000",
		"flushDiskType":                 "SYNC_FLUSH",
		"fileReservedSize":              "1",
		"cleanResourceInterval":         "100",
	}
	if err := os.Mkdir(dir+"/bucket", 0o755); err != nil {
		return nil, err
	}
	nodes := map[string]map[string]string{"broker": keys}
	e, err := w.brokers(dir, syscall.SIGTERM, nodes, func(_ context.Context, s *session) error {
		// Pad the log until its present segments are gone, and the bucket has enough objects for a page and a list.
		segments := dir + "/broker/commitlog/*"
		last := slices.Max(glob(segments))
		s.topic("Padding", "")
		for s.err == nil && (slices.Contains(glob(segments), last) || len(glob(dir+"/bucket/*/*/*/lists/*/*")) == 0) {
			s.send("Padding", strings.Repeat(".", 4096), "TAGS", "any")
			time.Sleep(60 * time.Millisecond)
		}
		return s.err
	})
	if err != nil {
		return nil, err
	}
	delete(keys, "tieredStoreFilePath") // the reader has its own directory

	// Lite topics have only their messages on the disk.
	e.Features = slices.DeleteFunc(e.Features, func(name string) bool { return name == "lite" })
	return e, nil
}

func glob(pattern string) []string {
	names, _ := filepath.Glob(pattern) // only a malformed pattern fails
	return names
}
