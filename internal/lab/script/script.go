// Package script has the commands with which the scripts of testdata/script test a daemon.
package script

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"rmq/internal/base/host"
	"rmq/internal/lab/cluster"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Run runs the scripts of the package under test.
func Run(t *testing.T) {
	t.Helper()
	testscript.Run(t, testscript.Params{
		Dir: filepath.Join("testdata", "script"),
		Setup: func(e *testscript.Env) error {
			e.Setenv("HOME", e.WorkDir)
			e.Setenv("ROCKETMQ_HOME", e.WorkDir+"/home")
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": exits, "freeport": freePort, "occupy": occupy, "up": up, "send": send, "ask": ask, "get": get, "rss": rss,
		},
	})
}

// exits CODE COMMAND ARGS runs a command that must end with the code.
func exits(ts *testscript.TestScript, _ bool, args []string) {
	err := ts.Exec(args[1], args[2:]...)
	code := 0
	if exit, ok := err.(interface{ ExitCode() int }); ok {
		code = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if strconv.Itoa(code) != args[0] {
		ts.Fatalf("%v: exit %d, want %s", args[1:], code, args[0])
	}
}

// freePort NAME... sets variables to ports for daemons: a broker takes the two below and the one above as well, and the console
// the seventh above.
func freePort(ts *testscript.TestScript, _ bool, args []string) {
	for _, name := range args {
		first, err := cluster.FreePorts(context.Background(), 10)
		ts.Check(err)
		ts.Setenv(name, strconv.Itoa(first+2))
	}
}

// occupy NAME [LISTENPORT] sets a variable to a port that is in use until the script ends; to the usual HTTP port of a
// name server with that listenPort.
func occupy(ts *testscript.TestScript, _ bool, args []string) {
	wanted := 0
	if len(args) > 1 {
		listenPort, err := strconv.Atoi(args[1])
		ts.Check(err)
		wanted = listenPort + 7
	}
	l, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", "127.0.0.1:"+strconv.Itoa(wanted))
	if wanted != 0 && host.IsAddrInUse(err) { // another process has it: that will do
		ts.Setenv(args[0], strconv.Itoa(wanted))
		return
	}
	ts.Check(err)
	ts.Defer(func() { ts.Check(l.Close()) })
	_, port, err := net.SplitHostPort(l.Addr().String())
	ts.Check(err)
	ts.Setenv(args[0], port)
}

// up FILE... waits until pid files are there.
func up(ts *testscript.TestScript, _ bool, args []string) {
	for end := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		missing := slices.DeleteFunc(slices.Clone(args), func(name string) bool {
			info, err := os.Stat(ts.MkAbs(name))
			return err == nil && info.Size() > 0
		})
		if len(missing) == 0 {
			return
		}
		if time.Now().After(end) {
			ts.Fatalf("not up: %v", missing)
		}
	}
}

func call(ts *testscript.TestScript, port string, req *codec.Command) *codec.Command {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cl, err := remoting.NewClient(ctx, remoting.ClientOptions{})
	ts.Check(err)
	defer func() { ts.Check(cl.Close()) }()
	resp, err := cl.Call(ctx, "127.0.0.1:"+port, req)
	ts.Check(err)
	return resp
}

// send PORT TOPIC BODY stores a message.
func send(ts *testscript.TestScript, _ bool, args []string) {
	req := codec.NewRequest(codec.RequestSendMessageV2)
	for key, value := range map[string]string{"a": "PG", "b": args[1], "c": "TBW102", "d": "4", "e": "0", "f": "0", "g": "1", "h": "0"} {
		req.Add(key, value)
	}
	req.Body = []byte(args[2])
	ts.Check(call(ts, args[0], req).Err())
}

// ask PORT CODE [NAME=VALUE]... [-- BODY] sends a request; the answer's code, remark, fields and body are
// what was printed.
func ask(ts *testscript.TestScript, _ bool, args []string) {
	code, err := strconv.Atoi(args[1])
	ts.Check(err)
	req := codec.NewRequest(codec.RequestCode(code))
	for i, a := range args[2:] {
		if a == "--" {
			req.Body = []byte(args[2+i+1])
			break
		}
		key, value, _ := strings.Cut(a, "=")
		req.Add(key, value)
	}
	resp := call(ts, args[0], req)
	out := ts.Stdout()
	write(ts, out, protocol.ResponseCode(resp.Code).String()+" "+string(resp.Remark)+"\n")
	for _, f := range resp.Ext {
		write(ts, out, string(f.Key)+"="+string(f.Value)+"\n")
	}
	write(ts, out, string(resp.Body))
}

// rss FILE MIB checks that the process of a pid file has no more memory of its own than that. Under
// the race detector, whose memory is several times that, it says so and checks nothing.
func rss(ts *testscript.TestScript, _ bool, args []string) {
	if b, ok := debug.ReadBuildInfo(); ok && slices.Contains(b.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		ts.Logf("memory is NOT CHECKED under the race detector")
		return
	}
	pid, _, _ := strings.Cut(ts.ReadFile(args[0]), "\n")
	status, err := os.ReadFile(filepath.Join("/proc", pid, "status"))
	ts.Check(err)
	most, err := strconv.Atoi(args[1])
	ts.Check(err)
	for line := range strings.Lines(string(status)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "RssAnon:" {
			kib, err := strconv.Atoi(f[1])
			ts.Check(err)
			if kib > most<<10 {
				ts.Fatalf("%d KiB, want at most %d MiB", kib, most)
			}
			return
		}
	}
	ts.Fatalf("no RssAnon of process %s", pid)
}

// get STATUS URL fetches a page, which is what was printed.
func get(ts *testscript.TestScript, _ bool, args []string) {
	req, err := http.NewRequestWithContext(context.Background(), http.MethodGet, args[1], nil)
	ts.Check(err)
	resp, err := http.DefaultClient.Do(req)
	ts.Check(err)
	defer func() { _ = resp.Body.Close() }() // only read
	if strconv.Itoa(resp.StatusCode) != args[0] {
		ts.Fatalf("%s: %s, want %s", args[1], resp.Status, args[0])
	}
	b, err := io.ReadAll(resp.Body)
	ts.Check(err)
	write(ts, ts.Stdout(), string(b))
}

func write(ts *testscript.TestScript, w io.Writer, text string) {
	_, err := io.WriteString(w, text)
	ts.Check(err)
}
