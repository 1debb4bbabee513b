package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"rmq/auth"
	"rmq/client"
	"rmq/internal/base/run"
	"rmq/internal/front/overview"
	"rmq/internal/lab/grpcclient"
	v2 "rmq/internal/wire/v2"
)

// checkName is the topic, the consumer group and the user of checkRoundTrip.
const checkName = "rmq-check"

func checkRoundTrip(f *flags) action {
	cluster := f.need("cluster-name", "c", "`name` of the cluster; it gets the topic and the consumer group "+checkName)
	var grpc address
	f.Var(&grpc, "grpc", "also check the gRPC port at this address")
	wait := f.Duration("wait", 0, "`time` to retry while the cluster starts or elects a leader, such as 1m")
	return func(ctx context.Context, t *tool) (any, error) {
		p, err := t.client().NewProducer(client.ProducerOptions{Group: checkName})
		if err != nil {
			return nil, err
		}
		var r *report
		err = t.patiently(ctx, *wait, func() error {
			result := &done{}
			r = &report{data: result}
			masters, err := clusterMasters(ctx, t, *cluster, nil)
			if err != nil {
				return err
			}
			for _, m := range masters {
				if err := byRemoting(ctx, t, p, m); err != nil {
					return fmt.Errorf("%s at %s: %w", m.Name, m.Addr, err)
				}
				result.Brokers = append(result.Brokers, m.Addr)
				r.and("remoting: sent and received at %s (%s)", m.Name, m.Addr)
			}
			if grpc == "" {
				return nil
			}
			err = byGRPC(ctx, t, string(grpc), masters, t.options.Credentials)
			if grpcclient.CodeOf(err) == v2.Code_UNAUTHORIZED && t.options.Credentials.AccessKey != "" {
				err = asOwnUser(ctx, t, string(grpc), masters)
			}
			if err != nil {
				return fmt.Errorf("gRPC at %s: %w", grpc, err)
			}
			r.and("gRPC: sent, received and acknowledged at %s", grpc)
			return nil
		})
		return r, err
	}
}

// byRemoting sends a message to a broker and reads it back. The consumer group then begins after it.
func byRemoting(ctx context.Context, t *tool, p *client.Producer, m overview.Node) error {
	if err := t.call(ctx, updateSubGroup, "-b", m.Addr, "-g", checkName); err != nil {
		return err
	}
	if err := t.call(ctx, updateTopic, "-b", m.Addr, "-t", checkName, "-r", "1", "-w", "1"); err != nil {
		return err
	}
	q := client.MessageQueue{Topic: checkName, BrokerName: m.Name}
	body := rand.Text()
	sent, err := p.Send(ctx, &client.Message{Topic: checkName, Body: []byte(body)}, client.ToQueue(q))
	if err != nil {
		return err
	}
	if sent.Status != client.SendOK {
		return fmt.Errorf("the send has ended with %s", sent.Status)
	}
	got, err := t.client().Pull(ctx, q, sent.QueueOffset, 1, client.Expression{}, 2*time.Second)
	if err != nil {
		return err
	}
	if len(got.Messages) == 0 || string(got.Messages[0].Body) != body {
		return fmt.Errorf("the message is not at offset %d, where it was stored", sent.QueueOffset)
	}
	return t.admin.SetOffset(ctx, checkName, q, sent.QueueOffset+1)
}

// asOwnUser is byGRPC by a user that exists only meanwhile, for a caller with the node secret. The gRPC port does not take
// that secret, because anyone who has seen one of its signatures could use it there.
func asOwnUser(ctx context.Context, t *tool, addr string, masters []overview.Node) (err error) {
	user := declaredUser{Name: checkName, password: rand.Text()}
	user.Allow = []declaredRight{{Resources: []string{"Topic:" + checkName, "Group:" + checkName}, Actions: []string{"Pub", "Sub"}}}
	defer func() {
		for _, m := range masters {
			err = errors.Join(err, t.call(context.WithoutCancel(ctx), deleteUser, "-b", m.Addr, "-u", checkName))
		}
	}()
	for _, m := range masters {
		if err := (&declared{Users: []declaredUser{user}}).applyUsers(ctx, t, m.Addr); err != nil {
			return err
		}
	}

	// A follower has the user a moment after its leader.
	for try := 0; ; try++ {
		err := byGRPC(ctx, t, addr, masters, auth.Credentials{AccessKey: user.Name, SecretKey: user.password})
		if grpcclient.CodeOf(err) != v2.Code_UNAUTHORIZED || try == 20 || !run.Sleep(ctx, time.Second/10, nil) {
			return err
		}
	}
}

// byGRPC sends a message to the port at addr, and receives from each broker in turn until one has it.
func byGRPC(ctx context.Context, t *tool, addr string, masters []overview.Node, keys auth.Credentials) error {
	access := grpcclient.Access{TLS: t.options.TLS, AccessKey: keys.AccessKey, SecretKey: keys.SecretKey}
	id := rand.Text()
	var clients []*grpcclient.Client
	for _, m := range masters {
		c, err := access.New(checkName+"@"+id, m.Name, addr)
		if err != nil {
			return err
		}
		defer c.Vanish()
		clients = append(clients, c)
	}
	if err := clients[0].Send(ctx, checkName, id, []byte(id)); err != nil {
		return err
	}

	wish := grpcclient.Wish{Group: checkName, Topic: checkName, Most: 32, Poll: time.Second / 5, Invisible: time.Minute}
	const rounds = 20
	for i := range rounds * len(clients) {
		c := clients[i%len(clients)]
		got, err := c.Receive(ctx, wish)
		if err == nil && len(got) > 0 {
			err = c.Ack(ctx, wish, got...)
		}
		if err != nil {
			return err
		}
		for _, m := range got {
			if string(m.GetBody()) == id {
				return nil
			}
		}
	}
	return errors.New("the message was acknowledged, and not delivered: another check may have taken it")
}
