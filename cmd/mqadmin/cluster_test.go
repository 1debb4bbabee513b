package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/sim"
	"rmq/internal/wire/codec"
)

var rewrite = flag.Bool("rewrite", false, "write what commands print into the scripts of testdata/cluster")

// Every subcommand against a name server and a broker: what it prints, as columns and as JSON, how it
// ends, and what then is true. Scripts are in testdata/cluster.
func TestClusterScripts(t *testing.T) {
	// Each command is a process, so the first tier has only the main families.
	often := []string{"consumer", "health", "message", "topic"}
	testscript.Run(t, testscript.Params{
		Dir:           filepath.Join("testdata", "cluster"),
		UpdateScripts: *rewrite,
		Setup: func(e *testscript.Env) error {
			if script := e.T().(testing.TB); !slices.Contains(often, filepath.Base(script.Name())) {
				labtest.Long(script)
			}
			e.Setenv("TMPDIR", e.WorkDir+"/tmp")
			e.Setenv("TZ", "UTC")
			e.Setenv("HOME", e.WorkDir)
			tools, err := filepath.Abs("../../deploy/tools.sh")
			if err != nil {
				return err
			}
			e.Setenv("TOOLS", tools)
			return os.Mkdir(e.WorkDir+"/tmp", 0o755)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"cluster": cluster, "consumer": consumer, "producer": producer, "norm": norm, "exits": exits, "stopbroker": stopBroker, "mkcut": mkcut,
			"giveup": giveUp, "await": awaitOutput, "keep": keepMatch, "movebroker": moveBroker, "hang": hang,
		},
	})
}

// await polls until yes. The pauses grow, because a poll may start a process.
func await(yes func() bool) error {
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(5*time.Millisecond + time.Since(began)/4) {
		if yes() {
			return nil
		}
	}
	return errors.New("it did not come to pass in a minute")
}

// cluster starts a name server and brokers, broker-a alone or those named, and puts their addresses into NAMESRV_ADDR,
// BROKER and, of the second broker, BROKER2. An argument KEY=VALUE configures all brokers.
func cluster(ts *testscript.TestScript, _ bool, args []string) {
	var names []string
	more := sim.Conf{"mappedFileSizeCommitLog": "4194304", "maxMessageSize": "1048576", "diskMaxUsedSpaceRatio": "99"}
	for _, arg := range args {
		if key, value, ok := strings.Cut(arg, "="); ok {
			more[key] = value
		} else {
			names = append(names, arg)
		}
	}
	if len(names) == 0 {
		names = []string{"broker-a"}
	}
	var all []*sim.Cluster
	spec := sim.Spec{Conf: more, Dir: ts.MkAbs(".")}
	for _, spec.Name = range names {
		c, err := sim.Start(context.Background(), spec)
		ts.Check(err)
		ts.Defer(func() { ts.Check(c.Stop()) })
		all = append(all, c)
		spec.Beside = c
	}
	clusters.Store(ts, all)
	ts.Setenv("NAMESRV_ADDR", all[0].NameServer.Addr)
	ts.Setenv("BROKER", all[0].Nodes[0].Addr)
	if len(all) > 1 {
		ts.Setenv("BROKER2", all[1].Nodes[0].Addr)
	}
}

var clusters sync.Map // *testscript.TestScript → []*sim.Cluster, one for each broker

// stopbroker N ends the N-th broker of the script's cluster.
func stopBroker(ts *testscript.TestScript, _ bool, args []string) {
	i, err := strconv.Atoi(args[0])
	ts.Check(err)
	r, _ := clusters.Load(ts)
	ts.Check(r.([]*sim.Cluster)[i-1].StopNodes())
}

// movebroker stops the first broker of the script's cluster and starts it at another address, as a container does. BROKER is the new one.
func moveBroker(ts *testscript.TestScript, _ bool, _ []string) {
	v, _ := clusters.Load(ts)
	c := v.([]*sim.Cluster)[0]
	ts.Check(c.StopNodes())
	ts.Check(c.Move(context.Background()))
	ts.Check(c.Launch(context.Background()))
	ts.Setenv("BROKER", c.Nodes[0].Addr)
}

func member(ts *testscript.TestScript, instance string) *client.Client {
	c, err := client.New(client.Options{NameServers: ts.Getenv("NAMESRV_ADDR"), Instance: instance})
	ts.Check(err)
	ts.Defer(func() { _ = c.Close(context.Background()) }) // the script may have ended a broker or deleted the topic
	return c
}

// consumer GROUP TOPIC runs a member of a group until the script ends, and waits until it has consumed all.
func consumer(ts *testscript.TestScript, _ bool, args []string) {
	ctx := context.Background()
	c := member(ts, "member-of-"+args[0])
	p, err := c.NewPushConsumer(client.PushConsumerOptions{
		Group: args[0], From: client.FromFirst, CommitInterval: 20 * time.Millisecond,
		Handler: func(context.Context, []*client.MessageExt) error { return nil },
	})
	ts.Check(err)
	ts.Check(p.Subscribe(args[1], client.Tags("TagA || TagB")))
	ts.Check(p.Start(ctx))
	ts.Check(await(func() bool {
		s, err := c.Admin().ConsumeStats(ctx, args[0], args[1])
		if err != nil || len(s.OffsetTable) == 0 {
			return false
		}
		for _, o := range s.OffsetTable {
			if o.ConsumerOffset < o.BrokerOffset {
				return false
			}
		}
		return true
	}))
}

// hang GROUP TOPIC runs a member of a group that does not get beyond its first messages, until the script ends.
func hang(ts *testscript.TestScript, _ bool, args []string) {
	c := member(ts, "member-of-"+args[0])
	var once sync.Once
	began, ended := make(chan struct{}), make(chan struct{})
	ts.Defer(func() { close(ended) }) // before the client is closed, which waits for the handler
	p, err := c.NewPushConsumer(client.PushConsumerOptions{
		Group: args[0], Handler: func(context.Context, []*client.MessageExt) error {
			once.Do(func() { close(began) })
			<-ended
			return errors.New("it has hung")
		},
	})
	ts.Check(err)
	ts.Check(p.Subscribe(args[1], client.Tags()))
	ts.Check(p.Start(context.Background()))
	<-began
}

// producer GROUP TOPIC N sends messages to the queues of a topic in turn and stays until the script ends.
func producer(ts *testscript.TestScript, _ bool, args []string) {
	ctx := context.Background()
	p, err := member(ts, "member-of-"+args[0]).NewProducer(client.ProducerOptions{Group: args[0]})
	ts.Check(err)
	n, err := strconv.Atoi(args[2])
	ts.Check(err)
	queues, err := p.Queues(ctx, args[1])
	ts.Check(err)
	for i := range n {
		_, err := p.Send(ctx, &client.Message{Topic: args[1], Body: []byte(fmt.Sprint("body ", i)), Tags: "Tag" + string("AB"[i%2]), Keys: []string{fmt.Sprint("key", i%3)}},
			client.ToQueue(queues[i%len(queues)]))
		ts.Check(err)
	}
}

// giveup GROUP TOPIC makes dead letters of a group from all messages of a topic.
func giveUp(ts *testscript.TestScript, _ bool, args []string) {
	ctx := context.Background()
	c := member(ts, "gives-up")
	queues, err := c.Admin().Queues(ctx, args[1])
	ts.Check(err)
	slices.SortFunc(queues, client.MessageQueue.Compare)
	for _, q := range queues {
		high, err := c.MaxOffset(ctx, q)
		ts.Check(err)
		for at := range high {
			m, err := c.Admin().MessageAt(ctx, q, at)
			ts.Check(err)
			resp, err := codec.Invoke(ctx, c.Admin(), m.StoreHost.String(), codec.RequestConsumerSendMsgBack,
				&codec.SendBackHeader{Group: args[0], Offset: m.CommitLogOffset, DelayLevel: -1, OriginMsgID: m.OffsetID(), OriginTopic: m.Topic}, nil)
			ts.Check(err)
			ts.Check(resp.Err())
		}
	}
}

// await COMMAND ARGS PATTERN runs a command until it prints what the pattern matches.
func awaitOutput(ts *testscript.TestScript, _ bool, args []string) {
	last := len(args) - 1
	want := regexp.MustCompile("(?m)" + args[last])
	if err := await(func() bool {
		return ts.Exec(args[0], args[1:last]...) == nil && want.MatchString(ts.ReadFile("stdout"))
	}); err != nil {
		ts.Fatalf("%v: %s\n%s", err, ts.ReadFile("stdout"), ts.ReadFile("stderr"))
	}
}

// keep NAME PATTERN sets a variable to what the group of a pattern matches in the output of the last command.
func keepMatch(ts *testscript.TestScript, _ bool, args []string) {
	found := regexp.MustCompile(args[1]).FindStringSubmatch(ts.ReadFile("stdout"))
	if len(found) != 2 {
		ts.Fatalf("%s is not in %s", args[1], ts.ReadFile("stdout"))
	}
	ts.Setenv(args[0], found[1])
}

// norm COMMAND ARGS runs a command that must succeed and writes what it printed into the file out, with words in
// the place of what no two runs share.
func norm(ts *testscript.TestScript, neg bool, args []string) {
	if err := ts.Exec(args[0], args[1:]...); err != nil == !neg {
		ts.Fatalf("%v: %v\n%s", args, err, ts.ReadFile("stderr"))
	}
	text := ts.ReadFile("stdout")
	if neg {
		text = ts.ReadFile("stderr")
	}
	text = strings.NewReplacer(ts.Getenv("NAMESRV_ADDR"), "NAMESRV", ts.Getenv("BROKER"), "BROKER", cmp.Or(ts.Getenv("BROKER2"), "BROKER2"), "BROKER2", ts.MkAbs("."), "WORK").Replace(text)
	for _, r := range volatile {
		text = r.what.ReplaceAllString(text, r.with)
	}
	ts.Check(os.WriteFile(ts.MkAbs("out"), []byte(text), 0o644))
}

var volatile = []struct {
	what *regexp.Regexp
	with string
}{
	{regexp.MustCompile(`\b[0-9A-F]{32}\b`), "ID"},
	{regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(,\d+)?`), "TIME"},
	{regexp.MustCompile(`127\.0\.0\.1:\d+`), "ADDR"},
	// Where messages lie in the log: the tables of the broker are in there, too.
	{regexp.MustCompile(`(CommitLogMaxOffset\t|commitLogOffset=|commitLogOffset": ?|CommitLog Offset: +|physicOffset=|physicOffset": ?)\d+`), "${1}N"},
	{regexp.MustCompile(`(rt=|rtMillis": |averageMillis": |RT: |TPS: |Tps": |tps": |diskRatio": |hours": )[0-9.e-]+`), "${1}N"},
	{regexp.MustCompile(`(true +)\d+\.\d\d`), "${1}N"},
	{regexp.MustCompile(`\b\d+\.\d{2,}\b`), "N"},
	{regexp.MustCompile(`\b1[789]\d{11}\b`), "MILLIS"},
	{regexp.MustCompile(` {3,}`), "  "},
}

// A time can be written in three ways; what is none says how to write one.
func TestParseTime(t *testing.T) {
	for _, ok := range []string{"now", "1700000000000", "2026-01-31#23:59:59:123"} {
		_, err := parseTime("s", ok)
		require.NoError(t, err, ok)
	}
	at, err := parseTime("s", "2026-01-31#23:59:59:123")
	require.NoError(t, err)
	require.Equal(t, time.Date(2026, 1, 31, 23, 59, 59, 123e6, time.Local), at)
	// What date +%s, +%s%3N, +%s%6N and +%s%N print is one time.
	for _, count := range []string{"1798104943", "1798104943000", "1798104943000000", "1798104943000000000"} {
		at, err := parseTime("s", count)
		require.NoError(t, err)
		require.True(t, at.Equal(time.Unix(1798104943, 0)), "%s: %s", count, at)
	}
	begin, err := parseTime("s", "0")
	require.NoError(t, err)
	require.Zero(t, begin.UnixMilli())
	for _, bad := range []string{"-5", "", "yesterday", "2026-01-31", "2026-13-31#23:59:59:000", "2026-01-31 23:59:59:000"} {
		_, err := parseTime("s", bad)
		require.ErrorContains(t, err, "is not a time: write now, milliseconds since 1970, or like 2026-01-31#23:59:59:000", bad)
	}
}

// Bodies are read in the charset that they are in; a name that is none is refused.
func TestCharset(t *testing.T) {
	for name, body := range map[string]string{"GBK": "\xd6\xd0\xce\xc4", "gb18030": "\xd6\xd0\xce\xc4", "Big5": "\xa4\xa4\xa4\xe5", "utf-8": "中文", "": "中文"} {
		c, err := newCharset("c", name)
		require.NoError(t, err, name)
		require.Equal(t, "中文", string(c.decode([]byte(body))), name)
	}
	for _, name := range []string{"latin-9", "nonsense", "hz-gb-2312"} {
		_, err := newCharset("c", name)
		require.ErrorContains(t, err, "--c="+name+" is not a charset that is known here", name)
	}
}

// The commands that alerts name can be run as they are written: none lacks a flag that it needs.
func TestCommandsOfAlerts(t *testing.T) {
	text, err := os.ReadFile("../../deploy/monitoring/alerts.yml")
	require.NoError(t, err)
	found := regexp.MustCompile(`mqadmin (\w+(?: -\w \w+)+)`).FindAllStringSubmatch(string(text), -1)
	require.NotEmpty(t, found)
	for _, m := range found {
		root := newRootCmd(io.Discard, io.Discard)
		root.SetArgs(append(strings.Fields(m[1]), "-n", "127.0.0.1:1")) // nothing listens there
		err := root.Execute()
		require.Error(t, err, m[0])
		require.NotErrorAs(t, err, new(*usageError), m[0])
	}
}

// The order of a topic is read as it is written.
func TestParseOrder(t *testing.T) {
	q, err := parseOrder("broker-a:4;broker-b:8")
	require.NoError(t, err)
	require.Equal(t, map[string]int{"broker-a": 4, "broker-b": 8}, q)
	require.Equal(t, "broker-a:4;broker-b:8", orderText(q))
	for _, bad := range []string{"broker-a", "broker-a:x", ":4", "broker-a:0"} {
		_, err := parseOrder(bad)
		require.ErrorContains(t, err, "write broker:queues;broker:queues", bad)
	}
}

// Every command of the table has a letter for each of its stock flags only once, and says what it is for.
func TestCommandTable(t *testing.T) {
	seen := map[string]bool{}
	for _, fam := range families() {
		for _, c := range fam.commands {
			require.False(t, seen[c.name], c.name)
			seen[c.name] = true
			require.NotEmpty(t, c.short, c.name)
			cmd := newClusterCmd(c, fam.id, nil, nil)
			cmd.Flags().VisitAll(func(f *pflag.Flag) { require.NotEmpty(t, f.Usage, c.name+" "+f.Name) })
		}
	}
}

// Traces in the form of Java's clients say who sent and who consumed a message, also half of it.
func TestMessageTrace(t *testing.T) {
	record := func(fields ...string) string { return strings.Join(fields, "\x01") + "\x02" }
	msg := &client.MessageExt{BornHost: netip.MustParseAddrPort("10.0.0.7:1234"), Body: []byte(
		record("Pub", "1700000000000", "DefaultRegion", "P", "T", "ID", "TagA", "k", "10.0.0.1:10911", "6", "87", "0", "OFFSETID", "true") +
			record("Pub", "1700000000000", "DefaultRegion", "P", "T", "OTHER", "TagA", "k", "10.0.0.1:10911", "6", "87", "0", "OFFSETID", "true") +
			record("SubBefore", "1700000001000", "DefaultRegion", "G", "R1", "ID", "2", "null") +
			record("SubAfter", "R1", "ID", "5", "false", "null", "1", "1700000001000", "G") +
			record("SubBefore", "1700000002000", "DefaultRegion", "G", "R2", "ID", "3", "k"))}
	var m messageTrace
	m.add(overview.Traces([]*client.MessageExt{msg}, "ID")[0])
	require.Equal(t, []sendTrace{{
		Type: "Pub", Group: "P", Host: "10.0.0.7", Time: stampSeconds(1700000000000), Cost: "87ms", Millis: 87, Status: "success", Topic: "T", Tags: "TagA", Keys: "k",
	}}, m.Sends)
	require.Len(t, m.Consumes, 2)
	require.Equal(t, []string{"failed", "5ms", "G", "10.0.0.7"}, []string{m.Consumes[0].Status, m.Consumes[0].Cost, m.Consumes[0].Group, m.Consumes[0].Host})
	require.Equal(t, "unknown", m.Consumes[1].Status)
	require.EqualValues(t, 3, m.Consumes[1].Retry)
}

// Columns line up, and nothing follows the last word of a line.
func TestColumns(t *testing.T) {
	type row struct {
		A string  `col:"#A"`
		B float64 `col:"#Bee" fmt:"%.1f"`
		C string  `col:"#C"`
		D string
	}
	var p page
	p.columns([]row{{"längest", 1, "", "x"}, {"s", 20.25, "c", "y"}})
	require.Equal(t, "#A       #Bee  #C\nlängest  1.0\ns        20.2  c\n", p.String())
}

// A command against a cluster ends within 50 ms; this shows what it takes.
func BenchmarkTopicRoute(b *testing.B) {
	c := sim.For(b, sim.Spec{Dir: b.TempDir()})
	require.NoError(b, c.Launch(b.Context()))
	exe, err := os.Executable()
	require.NoError(b, err)
	dir := b.TempDir()
	require.NoError(b, os.Symlink(exe, filepath.Join(dir, "mqadmin")))
	for b.Loop() {
		out, err := exec.Command(filepath.Join(dir, "mqadmin"), "topicRoute", "-t", "TBW102", "-n", c.NameServer.Addr).CombinedOutput()
		require.NoError(b, err, "%s", out)
	}
}
