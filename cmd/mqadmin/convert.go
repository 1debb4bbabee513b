package main

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"rmq/internal/broker"
	"rmq/internal/broker/ops/convert"
)

func newConvertCmd(stdout io.Writer, f *storeFlags) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "convert DIR -c FILE",
		Short: "Copy a store with its metadata and pending messages into a new raft group",
		Long: `Copy a store with its metadata and pending messages into a new raft group.

DIR is the storePathRootDir of a stopped broker: the leader of Apache's DLedger, the master of its
controller mode, or a master of either broker. It may also be raft-ID of a member of a raft group.
It is only read. FILE is the configuration of one member of the new raft group. The result goes to
its storePathRootDir. Then start all members: the others start empty, and are filled.

Queue offsets, store times and unique keys stay. Offset message ids change, and the old ones find no
message.`,
		Args: oneDir,
		RunE: func(cmd *cobra.Command, args []string) error {
			if file == "" {
				return usage("convert needs the configuration of a member of the new raft group: give -c FILE")
			}
			source, err := f.options(args[0])
			if err != nil {
				return err
			}
			member, err := readBrokerConfig(file)
			if err != nil {
				return err
			}

			r, err := broker.Convert(cmd.Context(), convert.ConvertOptions{
				Source: source,
				Member: member,
				Logger: slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn})),
				Progress: func(done, all int64) {
					fmt.Fprintf(stdout, "%d of %d GiB\n", done>>30, all>>30)
				},
			})
			if err != nil {
				return err
			}
			printConverted(stdout, r)
			fmt.Fprintf(stdout, "next: start %s with 'mqbroker -c %s', and all other members with empty directories\n",
				member.DLegerSelfID, file)
			return nil
		},
	}
	cmd.Flags().StringVarP(&file, "config", "c", "", "configuration `FILE` of the member that gets the result")
	return cmd
}

func printConverted(w io.Writer, r *convert.Converted) {
	fmt.Fprintf(w, "%s: %s\n", r.Dir, count(int(r.Records), "record"))
	for _, topic := range slices.Sorted(maps.Keys(r.Deleted)) {
		fmt.Fprintf(w, "left out: %s from before %s was deleted\n", count(int(r.Deleted[topic]), "record"), topic)
	}
	if r.Repeated > 0 {
		fmt.Fprintf(w, "left out: %s with a repeated queue offset, which no consumer could get\n",
			count(int(r.Repeated), "record"))
	}
	if r.Stale {
		fmt.Fprintf(w, "left out: old records after the end of the log at %d, which no queue refers to\n", r.End)
	}
	if r.TornBytes > 0 {
		fmt.Fprintf(w, "left out: %d bytes of an incomplete write after the end of the log at %d\n", r.TornBytes, r.End)
	}
	for _, topic := range slices.Sorted(maps.Keys(r.Unlisted)) {
		fmt.Fprintf(w, "copied: %s of %s without a consume queue, which was lost or deleted\n", count(int(r.Unlisted[topic]), "record"), topic)
	}
	if r.KeptChanges != "" {
		fmt.Fprintf(w, "left out: the keys in %s, which were changed at run time: put them into the files of all members\n",
			r.KeptChanges)
	}
}
