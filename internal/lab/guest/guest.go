// Package guest runs a log in a process of its own for rmqbench, and makes the load there; see package ring.
// bench/peers/java does the same for logs in Java.
//
// Each line of standard input is a request, and gets a line on file descriptor 3. Both are URL queries. The key "do" names
// the request, and a response with the key "error" is a failure.
//
//	open   dir flush segment topics queues, and settings; responds with protocol, sizes, version and overhead
//	load   ring, and a ring.Load; starts one thread
//	count  responds with Counts, and the first failure of an append
//	close  ends the threads and closes the log
//	read   as open, for an existing log; records precede the response
//
// A record is a queue (4 bytes, big-endian), an offset (8), a length (4) and a body. The queue [End] ends the records.
package guest

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"io"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"rmq/internal/base/run"
	"rmq/internal/lab/ring"
)

// Protocol changes with the requests, the ring, the load and the settings of a log, so that a stale guest is not measured.
const Protocol = "1"

// Queues of records that are from no queue.
const (
	Scan = -1 // from a scan of the log
	End  = -2
)

// RecordHeader is the length of a record without its body.
const RecordHeader = 16

// Log is an embedded log. It may be opened again after Close.
type Log interface {
	// Open makes an empty log. It returns the version, and about how many bytes a record adds to its body.
	Open(ctx context.Context, o Args) (version string, overhead int, err error)
	// Appender returns the function with which one thread appends. That calls done once for each n, from any goroutine.
	Appender(window int, done func(n int64, err error)) Append
	Counts() Counts
	// Close returns after the last call of done.
	Close() error
	// Read recovers a log. It passes each record to take by a Scan, and once more if it is in a queue.
	Read(ctx context.Context, o Args, take func(queue int32, offset int64, body []byte)) error
}

// Append appends a thread's n-th message. body is valid during the call only.
type Append func(n int64, queue int32, body []byte)

// Counts are the counters of a log since it was opened.
type Counts struct {
	Bytes, Syncs int64
	Unprepared   int64 // files that were new when the log reached them
}

// Args are the values of a request or a response.
type Args struct{ url.Values }

// Int returns a number, 0 if it is absent.
func (a Args) Int(key string) int64 {
	n, _ := strconv.ParseInt(a.Get(key), 10, 64) // a program has written it
	return n
}

// SetInt sets a number.
func (a Args) SetInt(key string, n int64) { a.Set(key, strconv.FormatInt(n, 10)) }

// NewArgs returns empty values.
func NewArgs() Args { return Args{url.Values{}} }

// ReadArgs reads a line.
func ReadArgs(r *bufio.Reader) (Args, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return Args{}, err
	}
	v, err := url.ParseQuery(strings.TrimSpace(line))
	return Args{v}, err
}

// LoadArgs returns the request that starts a thread.
func LoadArgs(r *ring.Ring, l ring.Load) Args {
	a := NewArgs()
	a.Set("ring", r.Path())
	a.SetInt("thread", int64(l.Thread))
	a.SetInt("threads", int64(l.Threads))
	a.SetInt("window", int64(l.Window))
	a.Set("paced", strconv.FormatBool(l.Paced))
	a.Set("tags", strconv.FormatBool(l.Tags))
	a.Set("keys", strconv.FormatBool(l.Keys))
	a.SetInt("run", int64(l.Bodies.RunID))
	a.SetInt("size", int64(l.Bodies.Size))
	a.SetInt("random", int64(l.Bodies.Random))
	a.SetInt("pieces", int64(l.Bodies.Pieces))
	a.Set("pad", base64.URLEncoding.EncodeToString(l.Bodies.Pad))
	return a
}

func (a Args) load() (ring.Load, error) {
	pad, err := base64.URLEncoding.DecodeString(a.Get("pad"))
	return ring.Load{
		Thread:  int(a.Int("thread")),
		Threads: int(a.Int("threads")),
		Window:  int(a.Int("window")),
		Paced:   a.Get("paced") == "true",
		Bodies: ring.Bodies{
			RunID: uint64(a.Int("run")), Size: int(a.Int("size")), Random: int(a.Int("random")), Pieces: int(a.Int("pieces")), Pad: pad,
		},
	}, err
}

// server is a guest between two requests.
type server struct {
	log     Log
	out     *bufio.Writer
	threads *run.Group
	rings   []*ring.Ring
	failure atomic.Pointer[string]
}

// Serve responds to requests until standard input ends.
func Serve(ctx context.Context, log Log) error {
	in := bufio.NewReader(os.Stdin)
	s := &server{log: log, out: bufio.NewWriterSize(os.NewFile(3, "responses"), 64<<10)}
	for {
		request, err := ReadArgs(in)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		response := NewArgs()
		if err := s.do(ctx, request, response); err != nil {
			response.Set("error", err.Error())
		}
		_, _ = s.out.WriteString(response.Encode() + "\n") // Flush has the error
		if err := s.out.Flush(); err != nil {
			return err
		}
	}
}

func (s *server) do(ctx context.Context, request, response Args) error {
	switch request.Get("do") {
	case "open":
		s.threads = run.New(ctx, "guest")
		s.failure.Store(nil)
		version, overhead, err := s.log.Open(ctx, request)
		response.Set("protocol", Protocol)
		response.Set("sizes", "vary") // see ring.Bodies.Vary
		response.Set("version", version)
		response.SetInt("overhead", int64(overhead))
		return err
	case "load":
		return s.start(request)
	case "count":
		c := s.log.Counts()
		response.SetInt("bytes", c.Bytes)
		response.SetInt("syncs", c.Syncs)
		response.SetInt("unprepared", c.Unprepared)
		if text := s.failure.Load(); text != nil {
			response.Set("failure", *text)
		}
		return nil
	case "close":
		s.threads.Cancel()
		err := errors.Join(s.threads.Wait(), s.log.Close())
		for _, r := range s.rings {
			err = errors.Join(err, r.Close())
		}
		s.rings = nil
		return err
	case "read":
		defer s.record(End, 0, nil)
		return s.log.Read(ctx, request, s.record)
	}
	return errors.New("unknown request")
}

func (s *server) start(request Args) error {
	load, err := request.load()
	if err != nil {
		return err
	}
	r, err := ring.Open(request.Get("ring"))
	if err != nil {
		return err
	}
	s.rings = append(s.rings, r)
	s.threads.Go("load", newThread(r, load, s.log, &s.failure).run)
	return nil
}

// record writes a record. The flush of the response has the error.
func (s *server) record(queue int32, offset int64, body []byte) {
	b := binary.BigEndian.AppendUint32(s.out.AvailableBuffer(), uint32(queue))
	b = binary.BigEndian.AppendUint64(b, uint64(offset))
	_, _ = s.out.Write(binary.BigEndian.AppendUint32(b, uint32(len(body))))
	_, _ = s.out.Write(body)
}
