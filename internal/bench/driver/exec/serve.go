package exec

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"

	"rmq/internal/base/run"
	"rmq/internal/bench/driver/peer"
	"rmq/internal/measure/results"
)

// Serve is the other end of the pipe, for programs in Go. It answers requests through the client that connect returns,
// until the request close. If that client implements [peer.Following], the program also has consumers.
func Serve(
	ctx context.Context,
	in io.Reader,
	out io.Writer,
	connect func(context.Context, Open) (peer.Client, results.Target, error),
) (err error) {
	s := &server{
		out:   newLines(out),
		group: run.New(ctx, "exec/serve"),
		lanes: map[string]peer.Producer{},
	}
	s.group.Go("answers", s.out.run)
	defer func() {
		for _, p := range s.lanes {
			err = errors.Join(err, p.Close())
		}
		s.group.Cancel()
		for _, m := range s.made {
			m.Release()
		}
		err = errors.Join(err, s.group.Wait())
		_ = s.out.flush() // if it fails the reader has gone
		if s.client != nil {
			err = errors.Join(err, s.client.Close())
		}
	}()

	r := bufio.NewReaderSize(in, 1<<20)
	for {
		line, err := r.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		word, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if s.client == nil && word != "open" && word != "close" {
			return fmt.Errorf("request %q came before open", word)
		}
		switch word {
		case "close":
			return nil
		case "send":
			err = s.send(ctx, rest)
		case "open":
			var o Open
			var t results.Target
			if err = json.Unmarshal([]byte(rest), &o); err == nil {
				s.client, t, err = connect(ctx, o)
			}
			text, jerr := json.Marshal(t)
			err = errors.Join(err, jerr)
			s.answer(err, "ready "+string(text))
		case "make":
			err = s.client.MakeTopics(ctx, []string{rest})
			s.answer(err, "made")
		case "remove":
			err = s.client.RemoveTopics(ctx, []string{rest})
			s.answer(err, "removed")
		case "read":
			take := func(queue int32, offset int64, body []byte) {
				s.say("message %d %d %s", queue, offset, base64.StdEncoding.EncodeToString(body))
			}
			err = s.client.Read(ctx, rest, take)
			s.answer(err, "end")
		case "follow":
			if err = s.follow(rest); err != nil {
				s.answer(err, "")
			}
		default:
			return fmt.Errorf("request %q is unknown", word)
		}

		// The other requests were answered with their error. A send that fails here never became a message in flight,
		// so there is nothing to answer.
		if word == "send" && err != nil {
			return err
		}
	}
}

// server is the state of [Serve].
type server struct {
	client peer.Client
	group  *run.Group
	lanes  map[string]peer.Producer // by the CONNECTION of send
	made   []*peer.Message          // all messages, in flight or free

	out *lines

	mu   sync.Mutex
	free []*peer.Message
}

// say writes one line. Safe for concurrent use.
func (s *server) say(format string, args ...any) {
	_ = s.out.add(fmt.Appendf(nil, format+"\n", args...)) // if it fails the reader has gone
}

// answer writes done, or the error if there is one.
func (s *server) answer(err error, done string) {
	if err != nil {
		done = "error " + oneLine(err)
	}
	s.say("%s", done)
}

// follow starts a consumer that writes out the bodies it gets. It ends with the program.
func (s *server) follow(rest string) error {
	f, ok := s.client.(peer.Following)
	if !ok {
		return errors.New("there are no consumers")
	}
	group, text, _ := strings.Cut(rest, " ")
	var queues map[string][]int32
	if err := json.Unmarshal([]byte(text), &queues); err != nil {
		return err
	}

	s.group.Go("follow", func(ctx context.Context) error {
		err := f.Follow(ctx, "", "", group, queues, func(body []byte) {
			s.say("body %s", base64.StdEncoding.EncodeToString(body))
		})
		if err != nil && ctx.Err() == nil {
			s.answer(err, "")
		}
		return nil
	})
	return nil
}

// oneLine returns the text of err without the line breaks that would end an answer.
func oneLine(err error) string {
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}

// send handles the request send. rest is ID CONNECTION TOPIC QUEUE BODY.
func (s *server) send(ctx context.Context, rest string) error {
	f := strings.Split(rest, " ")
	if len(f) != 5 {
		return fmt.Errorf("send wants five words: %.80q", rest)
	}
	queue, err := strconv.ParseInt(f[3], 10, 32)
	if err != nil {
		return err
	}

	p := s.lanes[f[1]]
	if p == nil {
		if p, err = s.client.Producer(ctx); err != nil {
			return err
		}
		s.lanes[f[1]] = p
	}

	// Messages are reused after their answers: garbage collection in this program would show in the latencies.
	s.mu.Lock()
	var m *peer.Message
	if n := len(s.free); n > 0 {
		m = s.free[n-1]
		s.free = s.free[:n-1]
	} else {
		m = peer.NewMessage(s.group, nil)
		s.made = append(s.made, m)
	}
	s.mu.Unlock()

	m.Topic = f[2]
	m.Queue = int32(queue)
	m.Body, err = base64.StdEncoding.AppendDecode(m.Body[:0], []byte(f[4]))
	if err != nil {
		return err
	}
	id := f[0]
	m.Answered = func(err error) {
		if err == nil {
			s.say("ack %s", id)
		} else {
			s.say("fail %s %s", id, oneLine(err))
		}
		s.mu.Lock()
		s.free = append(s.free, m)
		s.mu.Unlock()
	}
	p.Send(m)
	return nil
}
