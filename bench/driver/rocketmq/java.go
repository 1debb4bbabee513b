package rocketmq

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"rmq/bench"
	"rmq/bench/driver/exec"
	"rmq/bench/driver/peer"
	"rmq/internal/factor"
	"rmq/results"
)

//go:embed Clients.java
var clientsSource string

// The systems that Apache's unmodified Java client loads.
var (
	JavaOnApache peer.System = java{System{}}
	JavaOnRMQ    peer.System = java{Ours{}}
)

// java is a broker with a JVM for its clients. That JVM is one of the server's processes, so it is warmed up, frozen
// and stopped with them. The server's address is "NAMESERVER,JVM".
type java struct{ broker peer.System }

func (j java) Name() string { return j.broker.Name() + "-java" }

func (java) JIT() bool { return true }

func (java) Missing(home string) string { return System{}.Missing(home) }

func (java) Expire(s *peer.Server) { System{}.Expire(s) }

func (j java) Setting(c results.Cell) (peer.Setting, error) {
	var flag string
	switch {
	case c.Mode().Replicated():
		flag = "--repl=" + c.Repl
	case c.Window > 1:
		flag = fmt.Sprint("--window=", c.Window)
	case !factor.Named("write").IsDefault(c.Level("write")):
		flag = "--write"
	}
	for name, level := range c.Extra {
		if level != "" && name != bench.FactorGroups && name != bench.FactorPayload && name != results.FactorObjective {
			flag = max(flag, name+"="+level) // the same one in each run
		}
	}
	if flag != "" {
		return peer.Setting{}, &bench.UnsupportedError{
			Why: fmt.Sprintf("%s has synchronous producers on one broker of its own, and no %s: use --driver=%s", j.Name(), flag, j.broker.Name()),
		}
	}
	return j.broker.Setting(c)
}

func (j java) Describe(home string, c results.Cell) results.Target {
	t := j.broker.Describe(home, c)
	delete(t.Config, "AutoBatch")
	t.Config["client"] = "Java " + peer.JarVersion(installed(home), "rocketmq-client")
	t.Config["connections"] = "1"
	return t
}

func (j java) Start(ctx context.Context, s *peer.Server) error {
	if err := j.broker.Start(ctx, s); err != nil {
		return err
	}
	source, err := s.Write("Clients.java", clientsSource)
	if err != nil {
		return err
	}
	port, err := peer.Ports(ctx, 1)
	if err != nil {
		return err
	}
	s.Home = installed(s.Home)
	s.Addr += ",127.0.0.1:" + strconv.Itoa(port)
	// Binary headers cost Apache's broker less than the default, JSON.
	cmd := s.Java(ctx, "1g", "-Duser.home="+s.Dir, "-Drocketmq.serialize.type=ROCKETMQ", source, strconv.Itoa(port))
	p, err := s.Launch(peer.ClientProcess, cmd)
	if err != nil {
		return err
	}
	return s.Printed(ctx, p, booted)
}

func (j java) Connect(ctx context.Context, home, addr string, c results.Cell) (peer.Client, error) {
	if _, err := j.Setting(c); err != nil { // the driver does not check a cell with --target
		return nil, err
	}
	names, jvm, _ := strings.Cut(addr, ",")
	admin, err := j.broker.Connect(ctx, home, names, c)
	if err != nil {
		return nil, err
	}
	producers, err := exec.Dial(ctx, jvm, names, c)
	if err != nil {
		return nil, errors.Join(err, admin.Close())
	}
	return javaClient{admin, producers}, nil
}

// Follow implements [peer.Following] with a push consumer.
func (java) Follow(ctx context.Context, _, addr, group string, queues map[string][]int32, take func(body []byte)) error {
	names, jvm, _ := strings.Cut(addr, ",")
	x, err := exec.Dial(ctx, jvm, names, results.Cell{})
	if err != nil {
		return err
	}
	return errors.Join(x.Consume(ctx, group, queues, take), x.Close())
}

// javaClient sends through the JVM. The Go client makes the topics and reads them back, which is not measured.
type javaClient struct {
	peer.Client
	producers *exec.Client
}

// MakeTopics fails until the name server has the routes; the driver tries again. A Java client that misses a route
// looks it up only 30 s later.
func (c javaClient) MakeTopics(ctx context.Context, topics []string) error {
	if err := c.Client.MakeTopics(ctx, topics); err != nil {
		return err
	}
	return c.Read(ctx, topics[len(topics)-1], func(int32, int64, []byte) {})
}

func (c javaClient) Producer(ctx context.Context) (peer.Producer, error) {
	return c.producers.Producer(ctx)
}

func (c javaClient) Close() error { return errors.Join(c.producers.Close(), c.Client.Close()) }
