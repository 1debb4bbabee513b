package wire

import (
	"context"
	"fmt"
	"slices"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/wire/codec"
)

// verifyKilled kills all processes, starts them again, and pulls every queue. It does not scan the log: a broker that
// stops in order writes a file for each queue first, which takes minutes for a million.
func (s *session) verifyKilled(ctx context.Context, a *harness.Auditor) error {
	s.kill()
	if err := s.cell.Restart(ctx, s.startAgain); err != nil {
		return err
	}
	a.NoScan("read back after a kill")
	return s.pullAll(ctx, a)
}

// kill ends the name servers and brokers of ours with SIGKILL.
func (s *session) kill() {
	for _, set := range s.cluster.sets() {
		set.Kill()
	}
}

// startAgain starts the killed processes. It returns when the name server has all routes, queues and indexes cover the
// whole log, and a message was acknowledged.
func (s *session) startAgain(ctx context.Context) error {
	for _, set := range s.cluster.sets() {
		for _, n := range slices.Concat(set.NameServers, set.Nodes) {
			if err := n.Launch(ctx); err != nil {
				return err
			}
		}
	}

	if err := s.cluster.eachSet(ctx, (*cluster.Cluster).AwaitInSync); err != nil {
		return err
	}
	if _, err := s.cluster.findLeaders(ctx); err != nil {
		return err
	}
	if err := s.Indexed(ctx); err != nil {
		return err
	}

	// The message makes a topic of its own, which is not read back.
	req := codec.NewRequest(codec.RequestSendMessage)
	fields := map[string]string{
		"producerGroup":         string(producerGroup),
		"topic":                 "after",
		"defaultTopic":          string(templateTopic),
		"defaultTopicQueueNums": "1",
		"queueId":               "0",
		"sysFlag":               "0",
		"bornTimestamp":         "0",
		"flag":                  "0",
	}
	for key, value := range fields {
		req.Add(key, value)
	}
	req.Body = []byte("after")
	if err := cluster.Ask(ctx, s.client, s.cluster.brokers[0], req, nil); err != nil {
		return fmt.Errorf("first message: %w", err)
	}
	return nil
}
