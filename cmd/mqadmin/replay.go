package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"rmq/client"
	"rmq/engine/storetool"
	"rmq/internal/disk/format"
	"rmq/message"
)

// replay sends messages again that were cut out of a log.
type replay struct {
	admin  *client.Admin
	cuts   []*storetool.Store
	all    bool     // cuts is a whole store
	topics []string // only these; nil: all
	out    io.Writer

	plan   map[string]*replayTopic          // by topic; filled by count
	queues map[string][]client.MessageQueue // by topic; filled by run
	done   map[string]bool                  // "topic uniqueKey" of the messages that were recalled or already handled
}

// replayTopic counts the messages to send to a topic.
type replayTopic struct {
	messages    int
	keyless     int   // messages without a unique key
	first, last int64 // range of their store timestamps
}

func newReplayCmd(stdout io.Writer, f *storeFlags) *cobra.Command {
	var namesrv string
	var at reach
	var topics []string
	var yes, all bool
	cmd := &cobra.Command{
		Use:   "replay DIR",
		Short: "Resend the messages that were truncated from a store's log, or all of its messages",
		Long: `Resend the messages that were truncated from a store's log, or with --all those that are in it.

DIR is a store, its rmq/broken, or one file in there; the broker may run. With --all it is a store,
whose messages go to a cluster that runs. Consumers get them all, also those that they have
consumed: 'store convert' keeps their offsets.

The command lists the topics that it would send to, and asks for confirmation. A message whose
unique key the cluster still finds is left out, so an interrupted replay can be started again.`,
		Args: oneDir,
		RunE: func(cmd *cobra.Command, args []string) error {
			opt, err := f.options(args[0])
			if err != nil {
				return err
			}
			r := &replay{
				all:    all,
				topics: topics,
				out:    stdout,
				plan:   map[string]*replayTopic{},
				queues: map[string][]client.MessageQueue{},
				done:   map[string]bool{},
			}
			if all {
				var s *storetool.Store
				s, err = storetool.Open(opt)
				r.cuts = []*storetool.Store{s}
			} else {
				r.cuts, err = storetool.OpenCuts(opt)
			}
			if err != nil {
				return err
			}

			// Count first: without anything to send no cluster is needed.
			err = r.count(cmd.Context())
			if err != nil || len(r.plan) == 0 {
				return err
			}
			namesrv = cmp.Or(namesrv, os.Getenv("NAMESRV_ADDR"), defaultNamesrv)
			return at.with(cmd.Context(), namesrv, func(admin *client.Admin, _ client.Options) error {
				r.admin = admin
				return r.run(cmd.Context(), yes, cmd.InOrStdin())
			})
		},
	}

	fl := cmd.Flags()
	fl.StringVarP(&namesrv, "namesrv-addr", "n", "",
		"`addresses` of name servers, as host:port;host:port (default $NAMESRV_ADDR, else "+defaultNamesrv+")")
	at.flags(fl)
	fl.StringSliceVarP(&topics, "topic", "t", nil, "only messages of these `topics`, comma-separated")
	fl.BoolVar(&all, "all", false, "send the messages in the log instead of the truncated ones")
	fl.BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// each calls f for every message that a client sent, with the topic that the client sent it to.
func (r *replay) each(ctx context.Context, f func(topic string, m *message.Record) error) error {
	for _, cut := range r.cuts {
		err := cut.Records(ctx, func(m *message.Record) error {
			topic := string(m.Topic)
			if topic == message.TopicSchedule || topic == message.TopicTimer {
				topic = string(m.Properties.Get(message.PropRealTopic))
			}

			// A recalled message must not be sent. count runs first, so every recall is recorded before the first send.
			if recalled := m.Properties.Get(message.PropTimerRecall); recalled != nil {
				_, key, _ := strings.Cut(string(recalled), "+")
				r.done[topic+" "+key] = true
				return nil
			}

			unwanted := r.topics != nil && !slices.Contains(r.topics, topic)
			if unwanted || !r.fromClient(topic, m) {
				return nil
			}
			return f(topic, m)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// brokerTopics have only records of the broker, like all topics that begin with rmq_sys_ in either case.
var brokerTopics = []string{"", format.GivenUpTopic, "OFFSET_MOVED_EVENT", "SELF_TEST_TOPIC", "CHECKPOINT_TOPIC"}

// fromClient reports whether a record for topic is a message, and not one that the broker has written for itself.
func (r *replay) fromClient(topic string, m *message.Record) bool {
	system := strings.HasPrefix(strings.ToLower(topic), "rmq_sys_") || slices.Contains(brokerTopics, topic)
	// A whole store has the original of each retry. In a part that was cut out, the retry may be the only copy.
	retry := r.all && strings.HasPrefix(topic, message.RetryPrefix)
	return !system && !retry && m.QueueID != format.ExpiryQueue && m.SysFlag.ConsumesOffset()
}

// count fills r.plan with the messages to replay, and prints a line for each topic.
func (r *replay) count(ctx context.Context) error {
	err := r.each(ctx, func(topic string, m *message.Record) error {
		t := r.plan[topic]
		if t == nil {
			t = &replayTopic{first: m.StoreTimestamp}
			r.plan[topic] = t
		}
		t.messages++
		// Without a unique key, known cannot look the message up in the cluster.
		if len(m.Properties.Get(message.PropUniqKey)) == 0 {
			t.keyless++
		}
		t.first = min(t.first, m.StoreTimestamp)
		t.last = max(t.last, m.StoreTimestamp)
		return nil
	})
	if err != nil {
		return err
	}

	var skipped int64
	for _, cut := range r.cuts {
		skipped += cut.SkippedBytes()
	}
	if skipped > 0 {
		fmt.Fprintf(r.out, "left out: %d corrupt or missing bytes, which 'mqadmin store dump' shows\n", skipped)
	}
	if len(r.plan) == 0 {
		fmt.Fprintln(r.out, "no messages to send again")
	}
	for _, topic := range slices.Sorted(maps.Keys(r.plan)) {
		t := r.plan[topic]
		fmt.Fprintf(r.out, "%s: %s, stored from %s to %s",
			topic, count(t.messages, "message"), stampSeconds(t.first), stampSeconds(t.last))
		if t.keyless > 0 {
			fmt.Fprintf(r.out, "; %d without a unique key, sent even if the cluster has them", t.keyless)
		}
		fmt.Fprintln(r.out)
	}
	return nil
}

// run sends the messages that count has found. Unless yes is set, it first prompts the user for confirmation.
func (r *replay) run(ctx context.Context, yes bool, stdin io.Reader) error {
	p, err := r.admin.Client().NewProducer(client.ProducerOptions{Group: toolGroup()})
	if err != nil {
		return err
	}

	// Look up every topic first, so that a missing one stops the replay before anything is sent.
	for _, topic := range slices.Sorted(maps.Keys(r.plan)) {
		queues, err := p.Queues(ctx, topic)
		if err != nil {
			return fmt.Errorf("nothing is sent: %w", err)
		}
		r.queues[topic] = queues
	}

	if !yes {
		fmt.Fprint(r.out, "Send them again? [y/N] ")
		answer, _ := bufio.NewReader(stdin).ReadString('\n') // no answer counts as no
		answer = strings.ToLower(strings.TrimSpace(answer))
		if answer != "y" && answer != "yes" {
			return errors.New("nothing is sent: answer y, or give --yes")
		}
	}

	var sent, there int
	err = r.each(ctx, func(topic string, m *message.Record) error {
		known, err := r.known(ctx, topic, m)
		if err != nil {
			return err
		}
		if known {
			there++
			return nil
		}

		// All messages of one old queue go to the same new queue, which keeps their order.
		queues := r.queues[topic]
		q := queues[int(uint32(m.QueueID))%len(queues)]
		if err := r.admin.SendRecord(ctx, q, m); err != nil {
			return err
		}
		sent++
		return nil
	})
	fmt.Fprintf(r.out, "%s sent, %d left out: the cluster has them\n", count(sent, "message"), there)
	if err != nil {
		return fmt.Errorf("the replay is not complete, start it again to resume: %w", err)
	}
	return nil
}

// known reports whether the cluster has a message, in its topic or waiting for its delay.
func (r *replay) known(ctx context.Context, topic string, m *message.Record) (bool, error) {
	key := string(m.Properties.Get(message.PropUniqKey))
	if key == "" {
		return false, nil
	}
	id := topic + " " + key
	if r.done[id] {
		return true, nil
	}
	r.done[id] = true

	for _, at := range []string{topic, string(m.Topic)} {
		_, err := r.admin.MessagesByUniqueKey(ctx, at, key)
		if err == nil {
			return true, nil
		}
		missing := errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrNoRoute)
		if !missing {
			return false, err
		}
		if string(m.Topic) == topic {
			break
		}
	}
	return false, nil
}
