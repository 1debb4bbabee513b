package main

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/daemon"
	"rmq/message"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"mqadmin": main})
}

// options are those of the stores in the scripts.
func options(dir string) engine.Options {
	return engine.Options{
		Dir: dir, SegmentBytes: 16 << 10, QueueFileBytes: 400, MaxHashSlots: 64, MaxIndexEntries: 128, MaxMessageBytes: 4 << 10,
		Retention: engine.RetentionOptions{Disabled: true},
	}
}

// The commands do what their help says: exit codes, what stands on stdout and on stderr, what is left in
// directories. Scripts are in testdata/script.
func TestScripts(t *testing.T) {
	labtest.Long(t)
	testscript.Run(t, testscript.Params{
		Dir: filepath.Join("testdata", "script"),
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"mkstore": mkstore, "remanifest": remanifest, "poke": poke, "openstore": openStore, "opens": opens, "exits": exits,
		},
	})
}

// remanifest FILE OLD NEW changes the text of a manifest and gives it a sum that fits.
func remanifest(ts *testscript.TestScript, _ bool, args []string) {
	name := ts.MkAbs(args[0])
	_, body, ok := strings.Cut(ts.ReadFile(args[0]), "\n")
	if !ok || !strings.Contains(body, args[1]) {
		ts.Fatalf("%s does not say %s: %s", name, args[1], body)
	}
	body = strings.Replace(body, args[1], args[2], 1)
	ts.Check(os.WriteFile(name, []byte(fmt.Sprintf("%08x\n%s", crc32.ChecksumIEEE([]byte(body)), body)), 0o644))
}

// mkstore DIR N makes a store with N records, closed.
func mkstore(ts *testscript.TestScript, _ bool, args []string) {
	n, err := strconv.Atoi(args[1])
	ts.Check(err)
	s, err := engine.Open(context.Background(), options(ts.MkAbs(args[0])))
	ts.Check(err)
	for i := range n {
		var p message.Properties
		p = message.AppendProperty(p, message.PropKeys, fmt.Sprintf("k%d", i))
		p = message.AppendProperty(p, message.PropTags, "TagA")
		rec, err := message.AppendRecord(nil, &message.Message{
			Topic: "Topic" + strconv.Itoa(i%2), QueueID: int32(i / 2 % 2), BornTimestamp: 1_700_000_000_000,
			BornHost: netip.MustParseAddrPort("10.0.0.1:54321"), StoreHost: netip.MustParseAddrPort("10.0.0.2:10911"),
			Body: bytes.Repeat([]byte{byte('a' + i%26)}, 600), Properties: p,
		})
		ts.Check(err)
		_, err = s.Append(context.Background(), rec)
		ts.Check(err)
	}
	ts.Check(s.Close())
}

// mkcut DIR makes a store whose log was cut at damage. Behind that were four messages: of a topic, of another one with a delay, of
// none that clients send to, and one without a unique key.
func mkcut(ts *testscript.TestScript, _ bool, args []string) {
	s, err := engine.Open(context.Background(), options(ts.MkAbs(args[0])))
	ts.Check(err)
	damaged := int64(0)
	for i, topic := range []string{"Damaged", "Orders", message.TopicSchedule, "rmq_sys_own", "Orders"} {
		p := message.AppendProperty(message.Properties(nil), message.PropTags, "TagA")
		if i < 4 {
			p = message.AppendProperty(p, message.PropUniqKey, fmt.Sprintf("7F000001%024d", i))
		}
		if topic == message.TopicSchedule {
			p = message.AppendProperty(message.AppendProperty(p, message.PropDelay, "1"), message.PropRealTopic, "Later")
		}
		rec, err := message.AppendRecord(nil, &message.Message{
			Topic: topic, QueueID: 1, BornTimestamp: 1_700_000_000_000, BornHost: netip.MustParseAddrPort("10.0.0.1:54321"),
			StoreHost: netip.MustParseAddrPort("10.0.0.2:10911"), Body: fmt.Appendf(nil, "body %d", i), Properties: p,
		})
		ts.Check(err)
		res, err := s.Append(context.Background(), rec)
		ts.Check(err)
		if i == 0 {
			damaged = res.Pos
		}
	}
	ts.Check(s.Close())
	poke(ts, false, []string{args[0] + "/commitlog/00000000000000000000", strconv.FormatInt(damaged+4, 10), "00"})
	// Without a state and queues, a start takes the corruption for the end of the log.
	for _, name := range []string{"rmq", "consumequeue", "index"} {
		ts.Check(os.RemoveAll(ts.MkAbs(args[0] + "/" + name)))
	}
	s, err = engine.Open(context.Background(), options(ts.MkAbs(args[0])))
	ts.Check(err)
	ts.Check(s.Close())
}

// exits CODE COMMAND ARGS runs a command that must end with the code and print nothing on stdout.
func exits(ts *testscript.TestScript, _ bool, args []string) {
	err := ts.Exec(args[1], args[2:]...)
	var exit *exec.ExitError
	if !errors.As(err, &exit) || strconv.Itoa(exit.ExitCode()) != args[0] {
		ts.Fatalf("%v: %v, want exit %s", args[1:], err, args[0])
	}
	if out := ts.ReadFile("stdout"); out != "" {
		ts.Fatalf("%v printed %q", args[1:], out)
	}
}

// poke FILE OFFSET HEX changes bytes of a file.
func poke(ts *testscript.TestScript, _ bool, args []string) {
	off, err := strconv.ParseInt(args[1], 10, 64)
	ts.Check(err)
	b, err := hex.DecodeString(args[2])
	ts.Check(err)
	f, err := os.OpenFile(ts.MkAbs(args[0]), os.O_RDWR, 0)
	ts.Check(err)
	_, err = f.WriteAt(b, off)
	ts.Check(err)
	ts.Check(f.Close())
}

// openStore DIR opens a store and keeps it open until the script ends.
func openStore(ts *testscript.TestScript, _ bool, args []string) {
	s, err := engine.Open(context.Background(), options(ts.MkAbs(args[0])))
	ts.Check(err)
	ts.Defer(func() { ts.Check(s.Close()) })
	ts.Setenv("HOLDER", strconv.Itoa(os.Getpid()))
}

// opens DIR N checks that the engine opens a store and finds N records in its queues.
func opens(ts *testscript.TestScript, _ bool, args []string) {
	s, err := engine.Open(context.Background(), options(ts.MkAbs(args[0])))
	ts.Check(err)
	n := int64(0)
	for _, q := range s.Queues() {
		low, high, _ := s.QueueRange(q.Topic, q.ID)
		n += high - low
	}
	ts.Check(s.Close())
	if strconv.FormatInt(n, 10) != args[1] {
		ts.Fatalf("%s has %d records, want %s", args[0], n, args[1])
	}
}

// Java names of flags and ours are the same flag.
func TestKebab(t *testing.T) {
	for java, ours := range map[string]string{"mappedFileSizeCommitLog": "mapped-file-size-commit-log", "maxIndexNum": "max-index-num", "json": "json", "in-place": "in-place", "showClientIP": "show-client-ip", "IPList": "ip-list", "print-Log": "print-log"} {
		require.EqualValues(t, ours, kebab(&pflag.FlagSet{}, java))
	}
}

// Sizes come with and without units; what is none says how to write one.
func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{"": 0, "1073741824": 1 << 30, "1GiB": 1 << 30, "64KiB": 64 << 10, "64K": 64 << 10, "400": 400} {
		n, err := parseSize("f", text)
		require.NoError(t, err)
		require.Equal(t, want, n, text)
	}
	for _, bad := range []string{"x", "-1", "0", "3", "1TB", "9999999999", "99GiB", "KiB"} {
		_, err := parseSize("f", bad)
		require.ErrorContains(t, err, "--f="+bad+" is not a size of a file: use bytes", bad)
	}
}

// Proves that the daemons of a home are found and asked, and that one that cannot take work makes the command fail.
func TestReady(t *testing.T) {
	home := t.TempDir()
	ask := func() (string, error) {
		var out bytes.Buffer
		err := readiness(t.Context(), home, &out)
		return out.String(), err
	}
	_, err := ask()
	require.ErrorContains(t, err, "no broker and no name server runs")

	up := true
	pages := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" {
			t.Errorf("asked for %s", r.URL.Path)
		}
		if !up {
			http.Error(w, "no majority\nan election is running", http.StatusServiceUnavailable)
		}
	}))
	defer pages.Close()
	pid, err := daemon.WritePID(home, "broker", "127.0.0.1", 10911, "")
	require.NoError(t, err)
	said, err := ask()
	require.ErrorIs(t, err, errFaults)
	require.Equal(t, "broker 127.0.0.1:10911: it has no health page: set httpPort\n", said)

	require.NoError(t, pid.AddHTTP(pages.Listener.Addr()))
	said, err = ask()
	require.NoError(t, err)
	require.Equal(t, "broker 127.0.0.1:10911: ready\n", said)
	up = false
	said, err = ask()
	require.ErrorIs(t, err, errFaults)
	require.Equal(t, "broker 127.0.0.1:10911: no majority an election is running\n", said)
	require.NoError(t, pid.Remove())
}

// Proves that a command which follows a start at once waits for the broker, also while only the name server is up, and gives up in time.
func TestReadyWaits(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	var out bytes.Buffer
	require.ErrorContains(t, awaitReadiness(t.Context(), home, time.Millisecond, &out), "no broker and no name server runs")

	asked := make(chan struct{}, 1000)
	pages := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked <- struct{}{} }))
	defer pages.Close()
	start := func(role string, port int) {
		pid, err := daemon.WritePID(home, role, "127.0.0.1", port, "")
		require.NoError(t, err)
		require.NoError(t, pid.AddHTTP(pages.Listener.Addr()))
		t.Cleanup(func() { require.NoError(t, pid.Remove()) })
	}
	start("namesrv", 9876)
	require.ErrorContains(t, awaitReadiness(t.Context(), home, time.Millisecond, &out), "no broker has started within 1ms")
	<-asked

	out.Reset()
	done := make(chan error, 1)
	go func() { done <- awaitReadiness(t.Context(), home, time.Minute, &out) }()
	<-asked
	start("broker", 10911)
	require.NoError(t, <-done)
	require.Equal(t, "namesrv 127.0.0.1:9876: ready\nbroker 127.0.0.1:10911: ready\n", out.String())
}

// Proves that bin/mqadmin runs the program whether it is called, given to a shell, or linked to, with its arguments as they are.
func TestStartScript(t *testing.T) {
	script, err := os.ReadFile("../../deploy/start.sh")
	require.NoError(t, err)
	for _, programs := range []string{"bin/programs", "libexec/rmq"} {
		dir := t.TempDir()
		bin := filepath.Join(dir, "bin")
		require.NoError(t, os.MkdirAll(bin, 0o755))
		require.NoError(t, os.MkdirAll(filepath.Join(dir, programs), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(bin, "mqadmin"), script, 0o755))
		run := func(in, name string, args ...string) string {
			cmd := exec.Command(name, args...)
			cmd.Dir = in
			out, err := cmd.CombinedOutput()
			if err != nil {
				return fmt.Sprintf("%v: %s", err, out)
			}
			return string(out)
		}
		require.Contains(t, run(dir, "bin/mqadmin"), "exit status 2: mqadmin: bin/programs/mqadmin is missing")
		require.NoError(t, os.WriteFile(filepath.Join(dir, programs, "mqadmin"), []byte("#!/bin/sh\necho \"$#\" \"$1\"\n"), 0o755))
		require.NoError(t, os.Symlink("bin/mqadmin", filepath.Join(dir, "link")))
		for _, got := range []string{
			run(dir, "sh", "bin/mqadmin", "a b", ""), run(dir, filepath.Join(bin, "mqadmin"), "a b", ""), run(bin, "sh", "mqadmin", "a b", ""), run(bin, "../link", "a b", ""),
		} {
			require.Equal(t, "2 a b\n", got)
		}
	}
}
