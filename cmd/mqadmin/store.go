package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/base/config"
	"rmq/internal/base/vfs"
	"rmq/internal/broker"
	"rmq/internal/replica/raftlog"
)

// storeFlags holds the settings that a store was written with, for stores whose files do not record them.
type storeFlags struct {
	commitLog string // directory of the log
	delays    string // delay levels
	segment   string // size of a file of the log
	queue     string // size of a file of a consume queue
	slots     int32  // hash slots of an index file
	entries   int32  // entries of an index file
}

func newStoreCmd(stdout io.Writer) *cobra.Command {
	var f storeFlags
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Dump, verify, repair, convert, replay or restore a store",
		Long: "Dump, verify, repair, convert, replay or restore a store.\n\n" +
			"DIR is the storePathRootDir of a broker. Stop the broker first, unless the command allows otherwise.",
		Args: known,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cmd.Help()
		},
	}

	p := cmd.PersistentFlags()
	p.StringVar(&f.commitLog, "store-path-commit-log", "", "`directories` of the log, comma-separated (default DIR/commitlog)")
	p.StringVar(&f.segment, "mapped-file-size-commit-log", "",
		"`size` of a log segment (default from the manifest or the files)")
	p.StringVar(&f.queue, "mapped-file-size-consume-queue", "", "`size` of a consume queue file (default detected)")
	p.Int32Var(&f.slots, "max-hash-slot-num", 0, "`number` of slots in an index file (default detected)")
	p.Int32Var(&f.entries, "max-index-num", 0, "`number` of entries in an index file (default detected)")
	p.StringVar(&f.delays, "message-delay-level", "", "delay `levels` (default 1s 5s 10s 30s 1m ... 2h)")

	cmd.AddCommand(
		newDumpCmd(stdout, &f),
		newVerifyCmd(stdout, &f),
		newRepairCmd(stdout, &f),
		newReplayCmd(stdout, &f),
		newConvertCmd(stdout, &f),
		newRestoreCmd(stdout),
	)
	return cmd
}

// options returns the options for the directory that a command was given.
func (f *storeFlags) options(dir string) (storetool.Options, error) {
	o := storetool.Options{
		Dir:             path.Clean(dir),
		CommitLogDir:    f.commitLog,
		MaxHashSlots:    f.slots,
		MaxIndexEntries: f.entries,
		MessageDelay:    f.delays,
		Formats:         map[string]engine.Framing{"raft": raftlog.Framing()},
	}

	var err error
	if o.SegmentBytes, err = parseSize("mapped-file-size-commit-log", f.segment); err != nil {
		return o, err
	}
	if o.QueueFileBytes, err = parseSize("mapped-file-size-consume-queue", f.queue); err != nil {
		return o, err
	}
	if f.slots < 0 || f.entries < 0 || f.entries == 1 {
		return o, usage("--max-hash-slot-num=%d and --max-index-num=%d: use at least 1 and 2", f.slots, f.entries)
	}
	return o, nil
}

// parseSize reads the size of a file, see [config.ParseSize]; "" is 0.
func parseSize(flag, text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	n, err := config.ParseSize(text)
	if err != nil || n < 20 || n > math.MaxInt32+1 {
		return 0, usage("--%s=%s is not a size of a file: use bytes, or a number with KiB, MiB or GiB", flag, text)
	}
	return n, nil
}

// oneDir refuses any arguments other than exactly one directory.
func oneDir(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return usage("%s takes one directory, the root of a store: see %s --help", cmd.Name(), cmd.CommandPath())
	}
	return nil
}

func newDumpCmd(stdout io.Writer, f *storeFlags) *cobra.Command {
	o := storetool.DumpOptions{}
	cmd := &cobra.Command{
		Use:   "dump DIR",
		Short: "Print the contents of a store, even a corrupt one, as text or JSON lines",
		Long: `Print the contents of a store, even a corrupt one, as text or JSON lines.

Parts: ` + strings.Join(storetool.Parts(), ", ") + `.
The default is all but files, entries and keys.
DIR may also be the rmq/broken of a store, or a file in there:
this shows the messages that were truncated from the log.`,
		Args: oneDir,
		RunE: func(cmd *cobra.Command, args []string) error {
			// --queue-id alone may be -1, its default, which means all queues.
			badStart := o.FromOffset < 0 || o.FromPos < 0
			badAmount := o.Limit < 0 || o.BodyBytes < 0
			if o.Queue < -1 || badStart || badAmount {
				return usage("--queue-id, --limit, --body, --from-offset and --from-pos must not be negative")
			}
			opt, err := f.options(args[0])
			if err != nil {
				return err
			}

			s, err := storetool.Open(opt)
			stores := []*storetool.Store{s}
			// DIR may hold pieces that were cut out of a log. If it has none either, report the first error.
			if errors.Is(err, storetool.ErrNoStore) {
				if cuts, cutErr := storetool.OpenCuts(opt); cutErr == nil {
					stores = cuts
					err = nil
				}
			}

			for _, s := range stores {
				if err == nil {
					err = s.Dump(cmd.Context(), stdout, o)
				}
			}
			return err
		},
	}

	fl := cmd.Flags()
	fl.StringSliceVar(&o.Parts, "part", nil, "`parts` to print, comma-separated")
	fl.BoolVar(&o.JSON, "json", false, "print one JSON object per line")
	fl.StringVar(&o.Topic, "topic", "", "only this `topic`")
	fl.Int32Var(&o.Queue, "queue-id", -1, "only this `queue`; -1 is all")
	fl.Int64Var(&o.FromOffset, "from-offset", 0, "start at this queue `offset`")
	fl.Int64Var(&o.ToOffset, "to-offset", -1, "stop before this queue `offset`; -1 is the end")
	fl.Int64Var(&o.FromPos, "from-pos", 0,
		"start records and keys at this log `position`; one inside a record shows as corruption")
	fl.Int64Var(&o.Limit, "limit", 0, "maximum `number` of records, entries and keys (default all)")
	fl.IntVar(&o.BodyBytes, "body", 0, "print this many `bytes` of each body")
	return cmd
}

func newVerifyCmd(stdout io.Writer, f *storeFlags) *cobra.Command {
	var asJSON bool
	var limit int
	var bucket bucketFlags
	cmd := &cobra.Command{
		Use:   "verify DIR | -c FILE",
		Short: "Check a store or a bucket for corruption; exit 1 if there are faults",
		Long: `Check a store or a bucket for corruption; exit 1 if there are faults.

It checks records against their checksums and positions, queues and index against the log, the
checkpoint and rmq's files against all of them, and the files of metadata and replication against
their checksums. A fault is an inconsistency. A note is harmless, such as the leftovers of a killed
broker, or fillers in place of lost messages.

With -c it downloads and checks all that a restore would use in the bucket of that broker, which may
run meanwhile.`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case bucket.file != "" && len(args) > 0:
				return usage("verify checks a directory or a bucket: give DIR or -c FILE")
			case bucket.file != "":
				return nil
			case bucket.head != "":
				return usage("--head names a head in a bucket: give -c FILE")
			}
			return oneDir(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return usage("--max-findings=%d: use at least 1", limit)
			}
			if bucket.file != "" {
				return verifyBucket(cmd.Context(), stdout, &bucket, limit, asJSON)
			}
			opt, err := f.options(args[0])
			if err != nil {
				return err
			}
			s, err := storetool.Open(opt)
			if err != nil {
				return err
			}

			// Text shows each finding as it is made. JSON is one object, so it has to wait for the end.
			vo := storetool.VerifyOptions{MaxFindings: limit, Others: broker.VerifyFiles(vfs.OS, opt.Dir)}
			if !asJSON {
				vo.Each = func(x storetool.Finding) {
					fmt.Fprintln(stdout, x)
				}
			}
			r, err := s.Verify(cmd.Context(), vo)
			if err != nil {
				return err
			}

			if asJSON {
				err = printJSON(stdout, r)
			} else {
				printReport(stdout, opt.Dir, r)
			}
			if err == nil && !r.OK() {
				err = errFaults
			}
			return err
		},
	}

	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().IntVar(&limit, "max-findings", 1000, "maximum `number` of findings to print; all are counted")
	bucket.add(cmd, "configuration `FILE` of a broker whose bucket is checked")
	return cmd
}

// printJSON writes v as indented JSON, and leaves < and > as they are.
func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// printReport writes the summary of verify. The caller has already printed the findings.
func printReport(w io.Writer, dir string, r *storetool.Report) {
	if more := r.Faults + r.Notes - len(r.Findings); more > 0 {
		fmt.Fprintf(w, "and %d more findings\n", more)
	}
	fmt.Fprintf(w, "%s: log %d to %d, %d records, %d queues with %d entries, %d index files with %d entries\n",
		dir, r.Min, r.End, r.Records, r.Queues, r.QueueEntries, r.IndexFiles, r.IndexEntries)
	if r.InnerBatches > 0 {
		fmt.Fprintf(w, "inner batches: %d; Apache's broker cannot take over this store while it has any\n", r.InnerBatches)
	}
	fmt.Fprintf(w, "%s, %s\n", count(r.Faults, "fault"), count(r.Notes, "note"))
}

// count formats a number of things: "no faults", "1 fault", "2 faults".
func count(n int, what string) string {
	switch n {
	case 0:
		return "no " + what + "s"
	case 1:
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

func newRepairCmd(stdout io.Writer, f *storeFlags) *cobra.Command {
	var asJSON bool
	o := storetool.RepairOptions{Truncating: func(root, why string) error {
		return raftlog.NoteLoss(vfs.OS, root, why)
	}}
	cmd := &cobra.Command{
		Use:   "repair DIR",
		Short: "Repair a corrupt store, by default into a copy",
		Long: `Repair a corrupt store, by default into a copy.

Fillers replace the corrupt records. All others keep their positions, message ids and queue offsets,
and config stays as it is. The lost messages are named by topic, queue and offset; their bytes are
kept in rmq/broken of the result.

A node with a master, a slave or a raft group needs no repair while a replica has an intact copy: it
fetches the records itself.`,
		Args: oneDir,
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.InPlace && o.To != "" {
				return usage("--in-place and --to exclude each other: leave one out")
			}
			opt, err := f.options(args[0])
			if err != nil {
				return err
			}

			o.Waiting = func(why error, wait time.Duration) {
				fmt.Fprintf(cmd.ErrOrStderr(), "mqadmin: %v: waiting %.0f s in case the disk recovers\n", why, wait.Seconds())
			}
			r, err := storetool.Repair(cmd.Context(), opt, o)
			if err != nil {
				return err
			}

			if asJSON {
				err = printJSON(stdout, r)
			} else {
				printRepair(stdout, r)
			}
			// Repair verifies its result. Faults that remain give exit code 1, as they do in verify.
			if err == nil && !r.Verified.OK() {
				err = errFaults
			}
			return err
		},
	}

	fl := cmd.Flags()
	fl.StringVar(&o.To, "to", "", "`directory` of the copy (default DIR-repaired); must not exist")
	fl.BoolVar(&o.InPlace, "in-place", false, "change the store itself")
	fl.BoolVar(&o.Salvage, "salvage", false, "in a store of Apache, also keep the records after the end of its queues")
	fl.BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func printRepair(w io.Writer, r *storetool.RepairReport) {
	for _, name := range r.Unreadable {
		fmt.Fprintf(w, "unreadable: parts of %s; keep the original, and repair it again if the disk recovers\n", name)
	}
	fmt.Fprintf(w, "%s: log %d to %d, %d records, %d queues with %d entries, %d index entries\n",
		r.Dir, r.Min, r.End, r.Records, r.Queues, r.QueueEntries, r.IndexEntries)
	if r.Cut >= 0 {
		fmt.Fprintf(w, "truncated at %d: %s\n", r.Cut, r.CutReason)
	}
	for _, x := range r.Filled {
		fmt.Fprintf(w, "filled: %d to %d: %s\n", x.From, x.To, x.Reason)
	}
	if r.Lost > 0 {
		fmt.Fprintf(w, "lost: %d bytes that are no records\n", r.Lost)
	}
	for _, m := range r.LostMessages {
		fmt.Fprintf(w, "lost messages: %s/%d, queue offsets %d to %d\n", m.Topic, m.Queue, m.MinOffset, m.MaxOffset)
	}
	for _, d := range r.Dropped {
		fmt.Fprintf(w, "dropped: %d records of %s/%d, queue offsets %d to %d, log positions %d to %d\n",
			d.Records, d.Topic, d.Queue, d.MinOffset, d.MaxOffset, d.FirstPos, d.LastPos)
	}
	if len(r.Dropped) > 0 {
		fmt.Fprintln(w, "they are intact: --salvage keeps them, but no queue has them, so Apache has probably truncated them")
	}
	for _, q := range r.LostEnds {
		fmt.Fprintf(w, "queue %s\n", q)
	}
	for _, k := range r.Kept {
		fmt.Fprintf(w, "kept aside: %s\n", k)
	}
	if !r.InPlace {
		fmt.Fprintf(w, "next: put %s in the place of the store, and start the broker\n", r.Dir)
	}
	for _, x := range r.Verified.Findings {
		fmt.Fprintln(w, x)
	}
	v := r.Verified
	fmt.Fprintf(w, "verified: %s, %s\n", count(v.Faults, "fault"), count(v.Notes, "note"))
}
