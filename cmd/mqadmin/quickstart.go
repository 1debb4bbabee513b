package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"rmq/client"
)

// newQuickstartCmd replaces the two Java examples that RocketMQ's guides use to try a new cluster. deploy/tools.sh
// calls it.
func newQuickstartCmd(stdout io.Writer) *cobra.Command {
	var namesrv string
	var at reach
	cmd := &cobra.Command{
		Use:    "quickstart producer|consumer",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var do func(context.Context, *client.Client, io.Writer) error
			switch args[0] {
			case "producer":
				do = produceSamples
			case "consumer":
				do = consumeSamples
			default:
				return usage("say producer or consumer, not %q", args[0])
			}
			servers := cmp.Or(namesrv, defaultNamesrv)
			return at.with(cmd.Context(), servers, func(admin *client.Admin, _ client.Options) error {
				return do(cmd.Context(), admin.Client(), stdout)
			})
		},
	}
	cmd.Flags().StringVarP(&namesrv, "namesrv-addr", "n", os.Getenv("NAMESRV_ADDR"), "name servers")
	at.flags(cmd.Flags())
	return cmd
}

// sampleTopic is the topic of the Java examples.
const sampleTopic = "TopicTest"

// produceSamples sends 1000 messages, one after the other.
func produceSamples(ctx context.Context, c *client.Client, out io.Writer) error {
	p, err := c.NewProducer(client.ProducerOptions{Group: "please_rename_unique_group_name"})
	if err != nil {
		return err
	}
	for i := range 1000 {
		r, err := p.Send(ctx, &client.Message{
			Topic: sampleTopic,
			Tags:  "TagA",
			Body:  []byte("Hello RocketMQ " + strconv.Itoa(i)),
		})
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "SendResult [sendStatus=%s, msgId=%s, offsetMsgId=%s, "+
			"messageQueue=MessageQueue [topic=%s, brokerName=%s, queueId=%d], queueOffset=%d]\n",
			r.Status, r.ID, r.OffsetID,
			r.Queue.Topic, r.Queue.BrokerName, r.Queue.QueueID, r.QueueOffset)
	}
	return nil
}

// consumeSamples prints the topic's messages, old and new, until the command is interrupted.
func consumeSamples(ctx context.Context, c *client.Client, out io.Writer) error {
	// Handlers run concurrently. They pass their lines to this goroutine, the only one that writes to out.
	lines := make(chan string)
	consumer, err := c.NewPushConsumer(client.PushConsumerOptions{
		Group: "please_rename_unique_group_name_4",
		From:  client.FromFirst,
		Handler: func(ctx context.Context, msgs []*client.MessageExt) error {
			for _, m := range msgs {
				line := fmt.Sprintf("Receive New Messages: [brokerName=%s, queueId=%d, queueOffset=%d, "+
					"bornTimestamp=%s, msgId=%s, topic=%s, body=%s]",
					m.Queue.BrokerName, m.Queue.QueueID, m.QueueOffset,
					m.BornTime.Format(time.DateTime), m.ID(), m.Topic, m.Body)
				select {
				case lines <- line:
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			return nil
		},
	})
	if err != nil {
		return err
	}

	subscribeErr := consumer.Subscribe(sampleTopic, client.Tags())
	if err := errors.Join(subscribeErr, consumer.Start(ctx)); err != nil {
		return err
	}

	fmt.Fprintln(out, "Consumer Started.")
	for {
		select {
		case line := <-lines:
			fmt.Fprintln(out, escaped(line, ""))
		case <-ctx.Done():
			return nil
		}
	}
}
