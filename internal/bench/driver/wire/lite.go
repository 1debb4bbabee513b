package wire

import (
	"context"
	"fmt"
	"strings"
	"time"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
)

// attributes returns the attributes with which the topics of the cell are made.
func (s *session) attributes() string {
	if harness.Lite(s.cell.Cell) {
		return "+message.type=LITE"
	}
	var all []string
	if s.driver.GRPC != nil {
		all = append(all, "+message.type=NORMAL") // Apache's proxy rejects topics without a type
	}
	if s.cell.Cell.Extra[harness.FactorTopicKind] == harness.TopicsBatch {
		all = append(all, "+queue.type=BatchCQ")
	}
	return strings.Join(all, ",")
}

// Indexed waits for the index of a broker of ours. It counts the lite topics: a broker that ignores their names would
// otherwise be measured at the speed of one topic.
func (s *session) Indexed(ctx context.Context) error {
	if !harness.Lite(s.cell.Cell) || s.cluster.own == nil {
		return nil
	}
	leader, err := s.cluster.own.Leader(ctx)
	if err != nil {
		return err
	}
	// The index is built from the queue, so the queue must be complete first.
	if err := s.cluster.own.Dispatched(ctx, leader); err != nil {
		return err
	}

	return repeat.Until(ctx, openTimeout, 5*time.Millisecond, func() error {
		table, err := cluster.RuntimeInfo(ctx, s.client, leader.Addr)
		if err != nil {
			return repeat.Final(err)
		}
		topics := table["liteTopics"]
		behind := table["liteIndexBehind"]
		switch {
		case behind == "":
			return repeat.Final(fmt.Errorf("the broker at %s has no lite topics: use --topic-kind=ordinary", leader.Addr))
		case behind == "0" && topics == fmt.Sprint(s.cell.Cell.Topics):
			return nil
		case behind == "0":
			return repeat.Final(fmt.Errorf("the broker has %s lite topics, and %d got messages", topics, s.cell.Cell.Topics))
		}
		return fmt.Errorf("the index of lite topics lacks %s messages", behind)
	})
}
