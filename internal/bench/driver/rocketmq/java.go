package rocketmq

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/base/freeport"
	"rmq/internal/bench/driver/exec"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

//go:embed *.java
var sources embed.FS

// The systems that Apache's unmodified Java client for the remoting protocol loads.
var (
	JavaOnApache peer.System = &java{System{}, remotingLibrary}
	JavaOnRMQ    peer.System = &java{Ours{}, remotingLibrary}
)

// clientLibrary is one of Apache's Java clients.
type clientLibrary struct {
	suffix string   // of the names of drivers
	class  string   // implements Clients.Library, in a source file of that name
	dir    string   // has its jars, below the directory of all peers
	jar    string   // gives the version
	flags  []string // of its JVM
}

var remotingLibrary = clientLibrary{
	suffix: "-java",
	class:  "Remoting",
	dir:    System{}.Name(),
	jar:    "rocketmq-client",
	// Binary headers cost Apache's broker less than the default, JSON.
	flags: []string{"-Drocketmq.serialize.type=ROCKETMQ"},
}

// installed returns the folder of the jars. home is that of any system.
func (l clientLibrary) installed(home string) string { return filepath.Join(filepath.Dir(home), l.dir) }

// java is a broker with a JVM for its clients. That JVM is one of the server's processes, so it is warmed up, frozen
// and stopped with them. The server's address is "NAMESERVER,JVM", or with gRPC "NAMESERVER,ENDPOINT,JVM".
type java struct {
	broker  peer.System
	library clientLibrary
}

func (j *java) Name() string { return j.broker.Name() + j.library.suffix }

func (*java) JIT() bool { return true }

func (j *java) Missing(home string) string {
	return cmp.Or(j.broker.Missing(home), peer.MissingJar(j.library.installed(home), j.library.jar))
}

func (*java) Expire(s *peer.Server) { System{}.Expire(s) }

func (j *java) Setting(c results.Cell) (peer.Setting, error) {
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
		if level != "" && name != harness.FactorGroups && name != harness.FactorPayload && name != results.FactorObjective {
			flag = max(flag, name+"="+level) // the same one in each run
		}
	}
	if flag != "" {
		return peer.Setting{}, &harness.UnsupportedError{
			Why: fmt.Sprintf("%s has synchronous producers on one broker of its own, and no %s: use --driver=%s", j.Name(), flag, j.broker.Name()),
		}
	}
	return j.broker.Setting(c)
}

func (j *java) Describe(home string, c results.Cell) results.Target {
	t := j.broker.Describe(home, c)
	delete(t.Config, "AutoBatch")
	t.Config["client"] = "Java " + peer.JarVersion(j.library.installed(home), j.library.jar)
	t.Config["connections"] = "1"
	return t
}

func (j *java) Start(ctx context.Context, s *peer.Server) error {
	jars := j.library.installed(s.Home)
	if err := j.broker.Start(ctx, s); err != nil {
		return err
	}
	s.Home = jars
	if err := compile(ctx, s, "Clients.java", j.library.class+".java"); err != nil {
		return err
	}

	port, err := freeport.Take(ctx, 1)
	if err != nil {
		return err
	}
	s.Addr += ",127.0.0.1:" + strconv.Itoa(port)
	classPath := filepath.Join(jars, "*") + string(filepath.ListSeparator) + s.Dir // replaces that of s.Java
	args := slices.Concat(j.library.flags, []string{"-cp", classPath, "-Duser.home=" + s.Dir, "Clients", strconv.Itoa(port), j.library.class})
	p, err := s.Launch(peer.ClientProcess, s.Java(ctx, "1g", args...))
	if err != nil {
		return err
	}
	return s.Printed(ctx, p, booted)
}

// compile compiles some of the embedded sources into the directory of the server, against the jars in s.Home.
func compile(ctx context.Context, s *peer.Server, files ...string) error {
	for _, name := range files {
		text, err := sources.ReadFile(name)
		if err != nil {
			return err
		}
		if _, err := s.Write(name, string(text)); err != nil {
			return err
		}
	}
	// This is the compiler of the JDK that runs the classes, which the javac on PATH may not be.
	args := append([]string{"com.sun.tools.javac.Main", "-proc:none"}, files...)
	p, err := s.Launch("javac", s.Java(ctx, "256m", args...))
	if err != nil {
		return err
	}
	return s.Finished(p)
}

// dial opens a connection to the JVM of a server, whose clients call the address before that of the JVM.
func dial(ctx context.Context, addr string) (*exec.Client, error) {
	all := strings.Split(addr, ",")
	return exec.Dial(ctx, all[len(all)-1], all[len(all)-2], results.Cell{})
}

func (j *java) Connect(ctx context.Context, _, addr string, c results.Cell) (peer.Client, error) {
	return j.connect(ctx, addr, c)
}

func (j *java) connect(ctx context.Context, addr string, c results.Cell) (*javaClient, error) {
	if _, err := j.Setting(c); err != nil { // the driver does not check a cell with --target
		return nil, err
	}
	names, _, _ := strings.Cut(addr, ",")
	admin, err := System{}.connect(names, c)
	if err != nil {
		return nil, err
	}
	producers, err := dial(ctx, addr)
	if err != nil {
		return nil, errors.Join(err, admin.Close())
	}
	return &javaClient{admin, producers}, nil
}

// Follow implements [peer.Following] with a push consumer.
func (*java) Follow(ctx context.Context, _, addr, group string, queues map[string][]int32, take func(body []byte)) error {
	x, err := dial(ctx, addr)
	if err != nil {
		return err
	}
	return errors.Join(x.Consume(ctx, group, queues, take), x.Close())
}

// javaClient sends through the JVM. The Go client makes the topics and reads them back, which is not measured.
type javaClient struct {
	*client
	producers *exec.Client
}

// MakeTopics also starts the producer. It fails until the name server has the routes; the driver tries again. A Java
// client that misses a route looks it up only 30 s later, and Apache's proxy 20 s later.
func (c *javaClient) MakeTopics(ctx context.Context, topics []string) error {
	if err := c.client.MakeTopics(ctx, topics); err != nil {
		return err
	}
	if err := c.Read(ctx, topics[len(topics)-1], func(int32, int64, []byte) {}); err != nil {
		return err
	}
	return c.producers.MakeTopics(ctx, topics[:1])
}

func (c *javaClient) Producer(ctx context.Context) (peer.Producer, error) {
	return c.producers.Producer(ctx)
}

func (c *javaClient) Close() error { return errors.Join(c.producers.Close(), c.client.Close()) }
