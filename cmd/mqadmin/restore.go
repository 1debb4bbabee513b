package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/ops/restore"
)

// bucketFlags select a broker's part of a bucket.
type bucketFlags struct {
	file string
	head string
}

func (f *bucketFlags) add(cmd *cobra.Command, fileUsage string) {
	cmd.Flags().StringVarP(&f.file, "config", "c", "", fileUsage)
	cmd.Flags().StringVar(&f.head, "head", "", "the `KEY` of the head to use (default: the newest)")
}

func (f *bucketFlags) options() (restore.Options, error) {
	c, err := readBrokerConfig(f.file)
	return restore.Options{Config: c, Head: f.head}, err
}

// readBrokerConfig reads the file of the flag -c.
func readBrokerConfig(file string) (*conf.Config, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, usage("read -c: %v", err)
	}
	settings, _, err := conf.LoadConfig(conf.LoadOptions{File: file, Text: text})
	if err != nil {
		return nil, usage("%v", err)
	}
	return settings.Get(), nil
}

func newRestoreCmd(stdout io.Writer) *cobra.Command {
	var f bucketFlags
	cmd := &cobra.Command{
		Use:   "restore -c FILE",
		Short: "Restore a store from the bucket of a broker that has lost all its disks",
		Long: `Restore a store from the bucket of a broker that has lost all its disks.

FILE is the configuration of a single node, a master, or one member of a raft group. The result goes
to its storePathRootDir. Then start all nodes: the others start empty, and are filled. While any
node has its disk, start that one first: 'mqadmin promote' and its log report if the bucket has
more.

Topics, consumer groups, offsets, users and pending messages are as of the newest head, which is
about a minute old at most. Messages stay in the bucket and keep their ids. Those of lite topics are
lost. The bucket is only read.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.file == "" || len(args) > 0 {
				return usage("restore takes only the configuration of the broker: give -c FILE")
			}
			o, err := f.options()
			if err != nil {
				return err
			}
			head, err := restore.Run(cmd.Context(), o)
			if err != nil {
				return err
			}
			fmt.Fprintf(stdout, "%s: %s, with %d MiB of messages in the bucket\n", o.Config.StoreDir(), count(head.Queues, "queue"), head.Bytes>>20)
			fmt.Fprintf(stdout, "restored: all that was acknowledged before %s\n", head.Time.Format(time.RFC3339Nano))
			fmt.Fprintf(stdout, "next: start this node with 'mqbroker -c %s', and all others with empty directories\n", f.file)
			return nil
		},
	}
	f.add(cmd, "configuration `FILE` of the node that gets the result")
	return cmd
}

// verifyBucket is store verify for a bucket. It shows up to limit faults.
func verifyBucket(ctx context.Context, stdout io.Writer, f *bucketFlags, limit int, asJSON bool) error {
	o, err := f.options()
	if err != nil {
		return err
	}
	findings := []string{}
	v, err := restore.Verify(ctx, o, func(fault error) {
		if len(findings) == limit {
			return
		}
		findings = append(findings, fault.Error())
		if !asJSON {
			fmt.Fprintln(stdout, "fault:", fault)
		}
	})
	if err != nil {
		return err
	}

	if asJSON {
		err = printJSON(stdout, struct {
			restore.Verified
			Findings []string `json:"findings"`
		}{v, findings})
	} else {
		fmt.Fprintf(stdout, "%s, as of %s: %s with %s, %d MiB\n%s\n", v.Head, v.Time.Format(time.RFC3339),
			count(int(v.Read.Objects), "object"), count(int(v.Read.Messages), "message"), v.Read.Bytes>>20, count(int(v.Read.Faults), "fault"))
	}
	if err == nil && v.Read.Faults > 0 {
		err = errFaults
	}
	return err
}
