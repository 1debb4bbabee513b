package exec

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/pending"
	"rmq/internal/measure/results"
)

// Prefix of the drivers that are programs: --driver=exec:PROGRAM.
const Prefix = "exec:"

// Open is the first request to the program.
type Open struct {
	Address string `json:"address"` // of the cluster: --target, "" without it
	Flush   string `json:"flush"`   // async, sync
	Repl    string `json:"repl"`    // none, async, sync, raft
	Queues  int    `json:"queues"`  // of each topic
	Linger  string `json:"linger"`  // how long to wait for more messages to send together: 0s, 5ms
	// Compression applies to whole batches: lz4 or zstd; "": none.
	Compression string `json:"compression,omitempty"`
}

// System implements [peer.System] for a program that brings its server along, or finds it at --target.
type System struct{ Program string }

// Name implements [peer.System].
func (s System) Name() string {
	return Prefix + s.Program
}

// JIT implements [peer.System].
func (System) JIT() bool { return false }

// Missing implements [peer.System]. Setting has already looked for the program.
func (System) Missing(string) string { return "" }

// Setting implements [peer.System].
func (s System) Setting(results.Cell) (peer.Setting, error) {
	if _, err := exec.LookPath(s.Program); err != nil {
		why := fmt.Sprintf("--driver=%s: %v: name a program that can be run", s.Name(), err)
		return peer.Setting{}, &harness.UnsupportedError{Why: why}
	}
	return peer.Setting{}, nil
}

// Describe implements [peer.System]. [Client.Describe] has the details.
func (s System) Describe(string, results.Cell) results.Target {
	return results.Target{Name: s.Program}
}

// Start implements [peer.System]. It does nothing: the program starts its own server.
func (System) Start(context.Context, *peer.Server) error { return nil }

// Connect implements [peer.System].
func (s System) Connect(ctx context.Context, _, addr string, c results.Cell) (peer.Client, error) {
	return Connect(ctx, s.Program, addr, c)
}

// closeTimeout is the time that a program gets to end.
const closeTimeout = 10 * time.Second

// Client is the connection to one program.
type Client struct {
	name   string     // the path or the address of the program
	cmd    *exec.Cmd  // nil after Dial
	group  *run.Group // reads and writes
	target results.Target
	addr   string
	cell   results.Cell

	out  *lines
	pipe io.Closer

	lanes  atomic.Int64 // producers made so far
	next   atomic.Int64 // id of the next message
	flying pending.Sends[int64]

	answers chan string // to requests other than send; closed when the program ends
}

// Connect starts a program and opens it.
func Connect(ctx context.Context, program, addr string, c results.Cell) (*Client, error) {
	cmd := exec.CommandContext(context.WithoutCancel(ctx), program)
	cmd.Stderr = os.Stderr
	// A process group of its own keeps Ctrl-C from the program. It ends with the request close.
	cmd.SysProcAttr = host.OwnGroup()
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return open(ctx, cmd.Path, cmd, in, out, addr, c)
}

// Dial opens a program that is already running, and takes the requests on a TCP connection to the address at.
func Dial(ctx context.Context, at, addr string, c results.Cell) (*Client, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", at)
	if err != nil {
		return nil, err
	}
	return open(ctx, "the client at "+at, nil, conn, conn, addr, c)
}

// open sends the first request to a program that reads from in and writes to out.
func open(ctx context.Context, name string, cmd *exec.Cmd, in io.WriteCloser, out io.Reader, addr string, c results.Cell) (_ *Client, err error) {
	x := &Client{
		name:    name,
		cmd:     cmd,
		addr:    addr,
		cell:    c,
		out:     newLines(in),
		pipe:    in,
		answers: make(chan string, 1024),
	}
	x.group = run.New(context.WithoutCancel(ctx), "exec")
	x.group.Go("answers", func(context.Context) error {
		return x.read(out)
	})
	x.group.Go("requests", x.out.run)
	defer func() {
		if err != nil {
			err = errors.Join(err, x.Close())
		}
	}()

	request, err := json.Marshal(Open{
		Address: addr,
		Flush:   c.Flush,
		Repl:    c.Repl,
		Queues:  c.Queues,
		Linger:  peer.Linger(c).String(),

		Compression: c.Extra[harness.FactorCompression],
	})
	if err != nil {
		return nil, err
	}
	ready, err := x.ask(ctx, "ready", "open "+string(request))
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal([]byte(ready), &x.target); err != nil {
		return nil, fmt.Errorf("%s: ready wants a JSON object: %w", x.name, err)
	}
	return x, nil
}

// Describe returns the program's description of its system.
func (x *Client) Describe() results.Target { return x.target }

// PID implements [peer.Apart] for a program that [Connect] has started.
func (x *Client) PID() int { return x.cmd.Process.Pid }

// read receives the answers of the program until it ends.
func (x *Client) read(out io.Reader) error {
	r := bufio.NewReaderSize(out, 1<<20)
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			x.flying.Fail(fmt.Errorf("%s has ended", x.name))
			close(x.answers)
			return nil //nolint:nilerr // Fail has completed the messages in flight
		}

		// Answers to send come in any order and are matched by id. All others go to the one request that waits.
		line = strings.TrimSuffix(line, "\n")
		word, rest, _ := strings.Cut(line, " ")
		if word != "ack" && word != "fail" {
			x.answers <- line
			continue
		}

		number, text, _ := strings.Cut(rest, " ")
		id, err := strconv.ParseInt(number, 10, 64)
		var outcome error
		if word == "fail" {
			outcome = errors.New(text)
		}
		if err != nil || !x.flying.Done(id, outcome) {
			x.flying.Fail(fmt.Errorf("%s answers a message that is not in flight: %q", x.name, line))
		}
	}
}

// write sends one line.
func (x *Client) write(line string) error {
	if err := x.out.add([]byte(line + "\n")); err != nil {
		return err
	}
	return x.out.flush()
}

// answer returns the next answer of the program, which has to begin with one of words.
func (x *Client) answer(ctx context.Context, words ...string) (word, rest string, err error) {
	select {
	case line, ok := <-x.answers:
		if !ok {
			return "", "", fmt.Errorf("%s has ended", x.name)
		}
		word, rest, _ = strings.Cut(line, " ")
		if slices.Contains(words, word) {
			return word, rest, nil
		}
		if word == "error" {
			return "", "", fmt.Errorf("%s: %s", x.name, rest)
		}
		return "", "", fmt.Errorf("%s says %.80q where %q was due", x.name, line, words)
	case <-ctx.Done():
		return "", "", context.Cause(ctx)
	}
}

// ask sends a request and returns the rest of its answer, which has to begin with want.
func (x *Client) ask(ctx context.Context, want, line string) (string, error) {
	if err := x.write(line); err != nil {
		return "", err
	}
	_, rest, err := x.answer(ctx, want)
	return rest, err
}

// MakeTopics implements [peer.Client].
func (x *Client) MakeTopics(ctx context.Context, topics []string) error {
	return x.each(ctx, "made", "make ", topics)
}

// RemoveTopics implements [peer.Client].
func (x *Client) RemoveTopics(ctx context.Context, topics []string) error {
	return x.each(ctx, "removed", "remove ", topics)
}

// each sends one request for each topic and waits for its answer.
func (x *Client) each(ctx context.Context, want, request string, topics []string) error {
	for _, t := range topics {
		if _, err := x.ask(ctx, want, request+t); err != nil {
			return err
		}
	}
	return nil
}

// Producer implements [peer.Client].
func (x *Client) Producer(context.Context) (peer.Producer, error) {
	lane := strconv.FormatInt(x.lanes.Add(1)-1, 10)
	return &producer{x: x, lane: lane}, nil
}

// Unbatched implements [peer.Batching]. It starts the program once more, without a linger: in the same pipe its messages
// would wait behind those of the other producers.
func (x *Client) Unbatched(ctx context.Context) (peer.Producer, error) {
	own, err := Connect(ctx, x.name, x.addr, x.cell.With(map[string]string{peer.FactorLinger: ""}))
	if err != nil {
		return nil, err
	}
	return &soleProducer{producer{x: own, lane: "0"}}, nil
}

// soleProducer is a producer that has a program to itself. It implements [peer.Apart].
type soleProducer struct{ producer }

func (p *soleProducer) PID() int { return p.x.PID() }

func (p *soleProducer) Close() error { return p.x.Close() }

// producer is one connection of the program. It implements [peer.Producer].
type producer struct {
	x    *Client
	lane string // the CONNECTION of its requests
	line []byte // buffer of the last request
}

// Send implements [peer.Producer].
func (p *producer) Send(m *peer.Message) {
	x := p.x
	id := x.next.Add(1) - 1
	// Once it is in flight, a failure may hand m back to its sender.
	p.line = p.appendSend(p.line[:0], id, m)
	if !x.flying.Add(id, m.Answered) {
		return
	}
	if err := x.out.add(p.line); err != nil {
		x.flying.Fail(err) // this completes m, too
	}
}

// Close implements [peer.Producer]: connections end with the program.
func (p *producer) Close() error { return nil }

// Read implements [peer.Client].
func (x *Client) Read(
	ctx context.Context,
	topic string,
	take func(queue int32, offset int64, body []byte),
) error {
	if err := x.write("read " + topic); err != nil {
		return err
	}
	for {
		word, rest, err := x.answer(ctx, "message", "end")
		if err != nil || word == "end" {
			return err
		}
		f := strings.Split(rest, " ")
		if len(f) != 3 {
			return fmt.Errorf("%s: message wants a queue, an offset and a body: %.80q", x.name, rest)
		}
		queue, err1 := strconv.ParseInt(f[0], 10, 32)
		offset, err2 := strconv.ParseInt(f[1], 10, 64)
		body, err3 := base64.StdEncoding.DecodeString(f[2])
		if err := errors.Join(err1, err2, err3); err != nil {
			return fmt.Errorf("%s: message: %w", x.name, err)
		}
		take(int32(queue), offset, body)
	}
}

// Follow starts a program that is one consumer of a group, for [peer.Following].
func Follow(
	ctx context.Context,
	program, addr, group string,
	queues map[string][]int32,
	take func(body []byte),
) (err error) {
	x, err := Connect(ctx, program, addr, results.Cell{})
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, x.Close())
	}()
	return x.Consume(ctx, group, queues, take)
}

// Consume makes the program one consumer of a group, until ctx ends.
func (x *Client) Consume(ctx context.Context, group string, queues map[string][]int32, take func(body []byte)) error {
	text, err := json.Marshal(queues)
	if err != nil {
		return err
	}
	if err := x.write("follow " + group + " " + string(text)); err != nil {
		return err
	}

	// The program answers follow with one line for each message, so only ctx or an error ends this loop.
	var body []byte
	for {
		_, rest, err := x.answer(ctx, "body")
		if err != nil {
			return err
		}
		body, err = base64.StdEncoding.AppendDecode(body[:0], []byte(rest))
		if err != nil {
			return fmt.Errorf("%s: body: %w", x.name, err)
		}
		take(body)
	}
}

// Close implements [peer.Client]. A program that does not end is killed.
func (x *Client) Close() error {
	if conn, ok := x.pipe.(net.Conn); ok {
		return errors.Join(conn.SetDeadline(time.Now().Add(closeTimeout)), x.write("close"), x.drain(), conn.Close())
	}
	kill := time.AfterFunc(closeTimeout, func() {
		_ = x.cmd.Process.Kill()
	}) // it may have ended
	defer kill.Stop()
	return errors.Join(x.write("close"), x.pipe.Close(), x.drain(), x.cmd.Wait())
}

// drain waits until the program has closed its output.
func (x *Client) drain() error {
	for range x.answers { // late answers are dropped
	}
	x.group.Cancel()
	return x.group.Wait()
}

// appendSend appends the request "send ID CONNECTION TOPIC QUEUE BODY".
func (p *producer) appendSend(line []byte, id int64, m *peer.Message) []byte {
	line = append(line, "send "...)
	line = strconv.AppendInt(line, id, 10)
	line = append(line, ' ')
	line = append(line, p.lane...)
	line = append(line, ' ')
	line = append(line, m.Topic...)
	line = append(line, ' ')
	line = strconv.AppendInt(line, int64(m.Queue), 10)
	line = append(line, ' ')
	line = base64.StdEncoding.AppendEncode(line, m.Body)
	return append(line, '\n')
}
