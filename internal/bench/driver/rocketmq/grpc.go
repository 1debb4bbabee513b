package rocketmq

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/freeport"
	"rmq/internal/base/run"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/results"
)

// The systems that Apache's unmodified Java client for gRPC loads.
var (
	GRPCOnApache peer.System = javaGRPC{&java{apacheProxy{}, grpcLibrary}}
	GRPCOnRMQ    peer.System = javaGRPC{&java{oursWithGRPC{}, grpcLibrary}}
)

// Apache's proxy is installed in proxyDir, with its broker and name server.
const (
	proxyDir = "rocketmq-grpc"
	proxyJar = "rocketmq-proxy"
)

var grpcLibrary = clientLibrary{
	suffix: "-grpc",
	class:  "Grpc",
	dir:    filepath.Join(proxyDir, "client"),
	jar:    "rocketmq-client-java",
}

// apacheProxy is one broker of Apache with the proxy in its process. Its address is "NAMESERVER,ENDPOINT".
type apacheProxy struct{ System }

func (apacheProxy) Missing(home string) string { return peer.MissingJar(home, proxyJar) }

func (p apacheProxy) Describe(home string, c results.Cell) results.Target {
	t := p.System.Describe(home, c)
	t.Version = peer.JarVersion(home, proxyJar)
	t.Config["proxyMode"] = "local"
	return t
}

func (apacheProxy) Start(ctx context.Context, s *peer.Server) error {
	port, err := freeport.Take(ctx, 2) // the second one is the proxy's for remoting, which it always opens
	if err != nil {
		return err
	}
	proxyConf, err := s.Write("proxy.json",
		fmt.Sprintf(`{"localServeAddr":"127.0.0.1","grpcServerPort":%d,"remotingListenPort":%d}`, port, port+1))
	if err != nil {
		return err
	}

	command := func(conf string) *exec.Cmd {
		return apacheJVM(ctx, s, brokerHeap, "org.apache.rocketmq.proxy.ProxyStartup", "-pm", "local", "-n", s.Addr, "-bc", conf, "-pc", proxyConf)
	}
	master := func(int) []string { return nil } // by default
	if err := startApache(ctx, s, nil, master, program{command, "rocketmq-proxy startup successfully"}); err != nil {
		return err
	}
	s.Addr += ",127.0.0.1:" + strconv.Itoa(port)
	return nil
}

// oursWithGRPC is one broker of rmq. Its address is "NAMESERVER,ENDPOINT".
type oursWithGRPC struct{ Ours }

func (oursWithGRPC) Start(ctx context.Context, s *peer.Server) error {
	port, err := freeport.Take(ctx, 1)
	if err != nil {
		return err
	}
	if err := startOurs(ctx, s, "grpcServerPort="+strconv.Itoa(port)); err != nil {
		return err
	}
	s.Addr += ",127.0.0.1:" + strconv.Itoa(port)
	return nil
}

// javaGRPC is [java] with the gRPC client, whose push consumers need help to start and to stop; see [grpcClient].
type javaGRPC struct{ *java }

func (j javaGRPC) Setting(c results.Cell) (peer.Setting, error) {
	var why string
	switch {
	case c.Consumers > 0 && c.Topics > 1:
		why = fmt.Sprintf("the consumers of %s read one topic: use --topics=1", j.Name())
	case c.Consumers > c.Queues:
		why = fmt.Sprintf("%s has at most a consumer for each queue: use --queues=%d", j.Name(), c.Consumers)
	default:
		return j.java.Setting(c)
	}
	return peer.Setting{}, &harness.UnsupportedError{Why: why}
}

func (j javaGRPC) Describe(home string, c results.Cell) results.Target {
	t := j.java.Describe(home, c)
	t.Config["protocol"] = "gRPC with TLS"
	return t
}

func (j javaGRPC) Connect(ctx context.Context, _, addr string, c results.Cell) (peer.Client, error) {
	plain, err := j.connect(ctx, addr, c)
	if err != nil {
		return nil, err
	}
	prober, err := plain.Producer(ctx)
	if err != nil {
		return nil, errors.Join(err, plain.Close())
	}
	return &grpcClient{javaClient: plain, prober: prober}, nil
}

// probeBody marks the messages of [grpcClient.probe]. Neither the consumers nor the audit count them.
const probeBody = "probe"

// probePause is the time between two probes for a consumer that is closing.
const probePause = 50 * time.Millisecond

// grpcClient sends probes to its consumers before and after a load. It implements [peer.Joining] and [peer.Following].
//
// A push consumer makes its first receive a second after its start, so the load waits until each has got a probe.
// It closes only when its last receive has returned, which takes 20 s without a message.
type grpcClient struct {
	*javaClient
	topic  string       // of the consumers
	joined atomic.Int64 // consumers that have got a probe

	probing sync.Mutex // guards prober
	prober  peer.Producer
}

func (c *grpcClient) MakeTopics(ctx context.Context, topics []string) error {
	c.topic = topics[0]
	return c.javaClient.MakeTopics(ctx, topics)
}

// probe sends one message to the consumers, and waits for its acknowledgement.
func (c *grpcClient) probe(ctx context.Context) error {
	outcome := make(chan error, 1)
	c.probing.Lock()
	c.prober.Send(&peer.Message{
		Topic:    c.topic,
		Body:     []byte(probeBody),
		Answered: func(err error) { outcome <- err },
	})
	c.probing.Unlock()

	select {
	case err := <-outcome:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *grpcClient) Joined(ctx context.Context, n int) error {
	joined := int(c.joined.Load())
	if joined >= n {
		return nil
	}
	return errors.Join(fmt.Errorf("%d of %d consumers receive messages", joined, n), c.probe(ctx))
}

func (c *grpcClient) Follow(ctx context.Context, _, addr, group string, queues map[string][]int32, take func(body []byte)) error {
	if err := c.makeGroup(ctx, group); err != nil { // Apache's proxy rejects an unknown one
		return err
	}
	x, err := dial(ctx, addr)
	if err != nil {
		return err
	}
	join := sync.OnceFunc(func() { c.joined.Add(1) })
	err = x.Consume(ctx, group, queues, func(body []byte) {
		if string(body) == probeBody {
			join()
		} else {
			take(body)
		}
	})

	probes := run.New(context.WithoutCancel(ctx), "probes")
	probes.Go("send", func(ctx context.Context) error {
		for range run.Ticks(ctx, probePause) {
			_ = c.probe(ctx) // without probes the consumer only closes later
		}
		return nil
	})
	err = errors.Join(err, x.Close())
	probes.Cancel()
	return errors.Join(err, probes.Wait())
}

func (c *grpcClient) Read(ctx context.Context, topic string, take func(queue int32, offset int64, body []byte)) error {
	return c.javaClient.Read(ctx, topic, func(queue int32, offset int64, body []byte) {
		if string(body) != probeBody {
			take(queue, offset, body)
		}
	})
}
