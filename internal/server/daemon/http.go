package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"rmq/internal/base/run"
)

// HTTPOptions configure the address and the pages of a [HTTPServer].
type HTTPOptions struct {
	Address string // host, or "" for all addresses
	Port    int
	AnyPort bool        // take another one where Port is in use
	TLS     *tls.Config // the port also serves HTTPS; nil: only HTTP
	Metrics http.Handler
	Console http.Handler // everything that has no path of its own; nil: 404
	// Guard wraps the profiles, to demand a login; nil: they need none.
	Guard func(http.Handler) http.Handler
	// Admit returns an error for an address that gets no page; nil: all do.
	Admit func(from netip.Addr) error
	// Alive and Ready return the reasons why the process is not alive or not ready, if any. They must not block.
	Alive, Ready func() []string
	// Notes are lines that /readyz shows beside its answer; nil: none. They must not block.
	Notes  func() []string
	Logger *slog.Logger // nil: none
}

// HTTPServer answers
//
//	/metrics        Options.Metrics
//	/healthz        200 ok, or 503 and a line for each reason why the process should be replaced
//	/readyz         200 ok, or 503 and a line for each reason why it should get no work now; then the Notes
//	/debug/pprof/   profiles, for this host only, and behind Options.Guard
//	/               Options.Console
//
// Goroutine: http/serve, and one a request.
type HTTPServer struct {
	srv      *http.Server
	listener net.Listener
	group    *run.Group
}

// ListenHTTP starts a server.
func ListenHTTP(ctx context.Context, o HTTPOptions) (*HTTPServer, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	listen := func(port int) (net.Listener, error) {
		addr := net.JoinHostPort(o.Address, strconv.Itoa(port))
		return (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	}
	l, err := listen(o.Port)
	if err != nil && o.AnyPort {
		taken := err
		if l, err = listen(0); err == nil {
			o.Logger.Warn("the console has another port than usual, set httpPort to give it a fixed one",
				"usual", o.Port, "now", l.Addr(), "err", taken)
		}
	}
	if err != nil {
		cause := &run.ListenError{Err: err, Host: "httpAddress", Port: "httpPort (0: none of these)"}
		return nil, fmt.Errorf("console, health and metrics: %w", cause)
	}

	if o.TLS != nil {
		l = eitherListener{l, o.TLS}
	}
	return serveHTTP(ctx, l, Admitting(o.Admit, withTLSState(o.handler())), o.Logger), nil
}

// ListenMetrics starts a server on addr that has nothing but metrics, at /metrics and at /.
func ListenMetrics(ctx context.Context, addr string, metrics http.Handler, log *slog.Logger) (*HTTPServer, error) {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	mux.Handle("GET /{$}", metrics)
	return serveHTTP(ctx, l, mux, log), nil
}

// Admitting restricts h to the addresses for which admit, which may be nil, returns no error.
func Admitting(admit func(from netip.Addr) error, h http.Handler) http.Handler {
	if admit == nil {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from, _ := netip.ParseAddrPort(r.RemoteAddr) // the port is TCP
		if err := admit(from.Addr()); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// serveHTTP starts a server on l, which it closes.
func serveHTTP(ctx context.Context, l net.Listener, handler http.Handler, log *slog.Logger) *HTTPServer {
	h := &HTTPServer{
		listener: l,
		// The server outlives ctx: only Shutdown ends it.
		group: run.New(context.WithoutCancel(ctx), "http"),
		srv: &http.Server{
			Handler:           handler,
			ConnContext:       withConn,
			ReadHeaderTimeout: 5 * time.Second,
			IdleTimeout:       2 * time.Minute,
			MaxHeaderBytes:    16 << 10,
			ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		},
	}
	h.group.Go("serve", func(context.Context) error {
		if err := h.srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	return h
}

// Addr returns the address at which it listens.
func (h *HTTPServer) Addr() net.Addr { return h.listener.Addr() }

// URL is an address for a browser of this host.
func (h *HTTPServer) URL() string {
	at, err := netip.ParseAddrPort(h.Addr().String())
	if err != nil {
		return "http://" + h.Addr().String() + "/"
	}
	return "http://" + Reach(at) + "/"
}

// Reach returns an address at which this host can reach a listener that is bound to at.
func Reach(at netip.AddrPort) string {
	if at.Addr().IsUnspecified() {
		loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1})
		at = netip.AddrPortFrom(loopback, at.Port())
	}
	return at.String()
}

// Shutdown ends the server; requests under way may finish until ctx ends.
func (h *HTTPServer) Shutdown(ctx context.Context) error {
	err := h.srv.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, h.srv.Close())
	}
	return errors.Join(err, h.group.Wait())
}

func (o *HTTPOptions) handler() http.Handler {
	mux := http.NewServeMux()
	if o.Metrics != nil {
		mux.Handle("GET /metrics", o.Metrics)
	}
	if o.Console != nil {
		mux.Handle("/", o.Console)
	}
	mux.HandleFunc("GET /healthz", reasons(o.Alive, nil))
	mux.HandleFunc("GET /readyz", reasons(o.Ready, o.Notes))

	// There is no page for the command line, which may have secrets.
	for name, page := range map[string]http.HandlerFunc{
		"":        pprof.Index,
		"profile": pprof.Profile,
		"symbol":  pprof.Symbol,
		"trace":   pprof.Trace,
	} {
		var h http.Handler = page
		if o.Guard != nil {
			h = o.Guard(h)
		}
		mux.Handle("/debug/pprof/"+name, fromHere(h))
	}
	return mux
}

// reasons serves a health page: 503 with the lines of why, or ok if there are none. Either function may be nil.
func reasons(why, notes func() []string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		text := "ok"
		if why != nil {
			if not := why(); len(not) > 0 {
				w.WriteHeader(http.StatusServiceUnavailable)
				text = strings.Join(not, "\n")
			}
		}
		if notes != nil {
			for _, n := range notes() {
				text += "\nnote: " + n
			}
		}
		_, _ = io.WriteString(w, text+"\n") // the caller may be gone
	}
}

// fromHere restricts h to requests from this host.
func fromHere(h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !FromThisHost(r) {
			http.Error(w, "profiles are for this host only: ask through a loopback address", http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	}
}

// FromThisHost reports whether a request came from a program of this host and was addressed to an IP address or to
// localhost. A foreign page whose name was made to lead here (DNS rebinding) has its own name in Host. A request that
// a proxy forwards comes from elsewhere.
func FromThisHost(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !from.Addr().Unmap().IsLoopback() {
		return false
	}
	if Proxied(r) {
		return false
	}

	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = strings.Trim(r.Host, "[]")
	}
	_, err = netip.ParseAddr(host)
	return err == nil || strings.EqualFold(host, "localhost")
}

// Proxied reports whether a request shows that a proxy has forwarded it. A plain proxy_pass of nginx adds no header,
// but uses HTTP/1.0, which no browser does.
func Proxied(r *http.Request) bool {
	for _, name := range []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"} {
		if r.Header.Get(name) != "" {
			return true
		}
	}
	return !r.ProtoAtLeast(1, 1)
}
