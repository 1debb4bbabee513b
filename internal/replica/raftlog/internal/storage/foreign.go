package storage

import (
	"fmt"
	"path"
	"strings"

	"rmq/engine"
)

// ForeignError is returned for a directory with a log that does not belong to a group of this kind.
type ForeignError struct{ Path, What, Fix string }

func (e *ForeignError) Error() string {
	return fmt.Sprintf("%s: %s: %s", e.Path, e.What, e.Fix)
}

// refuseOthers looks in and above the node's directory for a log that would be left out unnoticed.
func refuseOthers(o *engine.Options) error {
	const fix = "nothing was changed; start the broker that wrote it, or name another storePathRootDir"
	root := path.Dir(path.Clean(o.Dir))
	for _, dir := range []string{root, o.Dir} {
		entries, err := o.FS.ReadDir(dir)
		if ignoreMissing(err) != nil {
			return err
		}
		for _, e := range entries {
			if e.IsDir() && strings.HasPrefix(e.Name(), "dledger-") {
				return &ForeignError{
					Path: path.Join(dir, e.Name()),
					What: "a DLedger store of Apache RocketMQ, whose frames are others",
					Fix:  fix,
				}
			}
		}
	}

	// A broker without a group keeps its log here. A group would start beside it and hide its messages.
	commitLog := path.Join(root, "commitlog")
	segments, err := o.FS.ReadDir(commitLog)
	if ignoreMissing(err) != nil {
		return err
	}
	if len(segments) > 0 {
		return &ForeignError{
			Path: commitLog,
			What: "a commit log that no raft group keeps; enableDLegerCommitLog=true would hide its messages",
			Fix:  "nothing was changed; start without enableDLegerCommitLog, or name another storePathRootDir",
		}
	}
	return nil
}
