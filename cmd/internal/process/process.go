// Package process has the code that the mains of daemons and mqshutdown share: from the command
// line to a process that runs, and from a signal to its end.
//
// If its configuration is wrong or it cannot start, a daemon prints the reason as one line on stderr and exits with 2.
// It has changed nothing then. Under a supervisor it exits with 1 if the next start may succeed ([Supervised]).
// SIGTERM and SIGINT make it drain and exit with 0. A further signal ends the wait for clients to move; after that wait
// it ends the process at once. If it fails later, it exits with 1 or with the error's own code ([ExitCoder]).
// SIGHUP makes it reopen its log file and reload its configuration.
package process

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
	"net/netip"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"rmq/auth"
	"rmq/cmd/internal/zone"
	"rmq/internal/base/config"
	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/base/version"
	"rmq/internal/base/vfs"
	"rmq/internal/front/console"
	"rmq/internal/server/daemon"
)

// Exit codes.
const (
	ExitOK      = 0
	ExitFailed  = 1
	ExitRefused = 2 // it did not start
)

// Supervised is the environment variable that a supervisor, such as our systemd units, sets if it restarts the process
// after every exit code but 2. A start that failed for a temporary reason then exits with 1.
const Supervised = "RMQ_SUPERVISED"

// startCode is the exit code of a start that failed.
func startCode(err error) int {
	if os.Getenv(Supervised) != "" && mayPass(err) {
		return ExitFailed
	}
	return ExitRefused
}

// mayPass reports whether the next start may succeed without any change: a host name does not resolve yet, another
// process still has a port or the store, a disk is not mounted yet, or the error says so.
func mayPass(err error) bool {
	var own interface{ MayPass() bool }
	if errors.As(err, &own) && own.MayPass() {
		return true
	}
	if l, ok := errors.AsType[*run.ListenError](err); ok {
		// A port that only root may open stays forbidden.
		return !host.IsPortForbidden(l)
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return true
	}
	if _, ok := errors.AsType[*vfs.LockedError](err); ok {
		return true
	}
	errno, ok := errors.AsType[syscall.Errno](err)
	switch errno {
	case syscall.ENOENT, syscall.ENOTDIR, syscall.EISDIR, syscall.ENAMETOOLONG, syscall.EINVAL:
		// A setting names the wrong thing.
		return false
	default:
		return ok
	}
}

// ExitCoder is an error that chooses the exit code of the process.
type ExitCoder interface {
	error
	ExitCode() int
}

// Daemon is a program before it has read its configuration.
type Daemon struct {
	Name string // such as "mqnamesrv"
	Help Help
	Keys []string // of its configuration
	Load func(f *Flags) (*Loaded, error)

	Flags   func(set *pflag.FlagSet, f *Flags) // adds flags that are not keys; may be nil
	Aliases map[string]string                  // the names of flags, by Apache's abbreviations of two letters
}

// Loaded is a program whose configuration was read.
type Loaded struct {
	Config  *daemon.Config
	Home    string // ROCKETMQ_HOME
	Notices []config.Notice
	// LogToStderr makes [Running.Boot] the first line on stdout.
	LogToStderr bool
	// Strange is set if the file cannot be meant for this program. The program then does not start.
	Strange error
	Print   func(dst []byte, importantOnly bool) []byte // a property file
	Start   func(ctx context.Context, log *daemon.Log) (*Running, error)
}

// Running is a program that has started.
type Running struct {
	Role    string // its name for mqshutdown
	Host    string // the address that it listens on; "" for all
	Port    int
	Boot    string // the line on stdout for which scripts wait
	Ports   string // the following lines, for people: who can reach which port, and what they need
	Metrics http.Handler
	Servers []string    // the name servers that the console queries
	TLS     *tls.Config // for the console's connections; nil: none
	Node    auth.Credentials
	// Broker and UsersRequired: see [console.Options].
	Broker        string
	UsersRequired func() bool
	// Admit, Alive, Ready and Notes: see [daemon.HTTPOptions].
	Admit               func(from netip.Addr) error
	Alive, Ready, Notes func() []string
	// Failed delivers the error that ends the process. nil: it cannot fail.
	Failed <-chan error
	// Reload reads the configuration again and applies the keys that can change at run time.
	Reload func() error
	// Leave waits for clients to move, after a signal and before Shutdown. It may be nil.
	Leave    func(ctx context.Context)
	Shutdown func(ctx context.Context) error
	// Drain bounds Shutdown; 0 is 30 s.
	Drain time.Duration
}

// Main runs a daemon and returns its exit code.
func Main(d *Daemon, args []string, stdout, stderr io.Writer) int {
	refuse := func(err error) int {
		fmt.Fprintf(stderr, "%s: %s\n", d.Name, oneLine(err))
		return ExitRefused
	}

	f, set, err := parse(d, args)
	if err != nil {
		return refuse(err)
	}
	if f.helpAll {
		fmt.Fprint(stdout, d.Help.full(set))
		return ExitOK
	}
	if f.help {
		fmt.Fprint(stdout, d.Help.short(set))
		return ExitOK
	}
	if f.version {
		fmt.Fprintln(stdout, cmp.Or(d.Help.Program, d.Name), version.String())
		return ExitOK
	}

	f.readJava(d.Keys)
	l, err := d.Load(f)
	if err != nil {
		refuse(err)
		return startCode(err)
	}
	if err := zone.Local(); err != nil {
		f.notices = append(f.notices, config.Notice{
			Key:  "TZ",
			Text: err.Error(),
			From: config.FromEnv("TZ"),
		})
	}
	l.Notices = append(f.notices, l.Notices...)

	// -p and -m come before the check of l.Strange, so that they also work with a file that is refused.
	if f.printAll || f.printTop {
		for _, n := range l.Notices {
			fmt.Fprintf(stderr, "%s: %s\n", d.Name, n)
		}
		_, err := stdout.Write(l.Print(nil, !f.printAll))
		if err != nil {
			return refuse(err)
		}
		return ExitOK
	}
	if l.Strange != nil {
		return refuse(l.Strange)
	}

	logTo := stdout
	if l.LogToStderr {
		logTo = stderr
	}
	log, err := daemon.OpenLog(l.Config, logTo)
	if err != nil {
		refuse(err)
		return startCode(err)
	}
	code, err := serve(l, f.File, log, stdout)
	err = errors.Join(err, log.Close())
	if err != nil {
		fmt.Fprintf(stderr, "%s: %s\n", d.Name, oneLine(err))
		// Keep a higher code, such as that of a failed disk.
		code = max(code, ExitFailed)
	}
	return code
}

// serve starts the daemon, waits for its end and cleans up.
func serve(l *Loaded, file string, log *daemon.Log, stdout io.Writer) (code int, err error) {
	ctx, stop := daemon.UntilStop()
	defer stop()
	// A terminal that closes, or a reader of the output that goes away, does not end a daemon.
	signal.Ignore(syscall.SIGPIPE)
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)

	for _, n := range l.Notices {
		log.Warn("configuration", "notice", n.String())
	}
	r, err := startPatiently(ctx, l, log)
	if err != nil {
		return startCode(err), err
	}
	pages, where, err := listenHTTP(ctx, l.Config, r, log.Logger)
	if err != nil {
		return startCode(err), errors.Join(err, shutdown(r))
	}

	pids := writePIDs(l.Home, r, file, pages, log.Logger)

	log.Info(r.Role+" started",
		"version", version.String(), "go", runtime.Version(), "pid", os.Getpid())
	if r.Ports != "" {
		r.Ports += "\n"
	}
	fmt.Fprint(stdout, r.Boot, "\n", r.Ports, where)
	if err := notify("READY=1"); err != nil {
		log.Warn("systemd cannot be told that the start has ended", "err", err)
	}

	var failed error
	// Only SIGHUP continues the loop.
	for running := true; running; {
		running = false
		select {
		case <-hangups:
			if err := log.Reopen(); err != nil {
				log.Error("the log file cannot be opened again: logging continues in the old one", "err", err)
			} else {
				log.Info("log file opened again after SIGHUP")
			}
			if err := r.Reload(); err != nil {
				log.Error("the configuration stays as it was", "err", oneLine(err))
			}
			running = true
		case <-ctx.Done():
			leave(r, log)
		case failed = <-r.Failed:
			log.Error("failed", "err", failed)
			code = ExitFailed
		}
	}

	// Restore the default handling, so that a further signal ends the process at once.
	stop()
	err = errors.Join(failed, shutdown(r))
	if c, ok := errors.AsType[ExitCoder](err); ok {
		code = c.ExitCode()
	}
	if pages != nil {
		// A request for a long profile must not delay the exit.
		short, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		pageErr := pages.Shutdown(short)
		if !errors.Is(pageErr, context.DeadlineExceeded) {
			err = errors.Join(err, pageErr)
		}
	}
	for _, pid := range pids {
		err = errors.Join(err, pid.Remove())
	}
	if err == nil {
		log.Info("stopped")
	}
	return code, err
}

// nameWait is how long a supervised start waits for its own host name. It outlasts DNS servers that remember for 30 s or a
// minute that a name was unknown.
const nameWait = 90 * time.Second

// startPatiently starts the daemon. Under a supervisor it waits for a name that does not resolve yet, as that of a new pod:
// Kubernetes would count an exit as a crash, and delay each further start.
func startPatiently(ctx context.Context, l *Loaded, log *daemon.Log) (*Running, error) {
	end := time.Now().Add(nameWait)
	for first := true; ; first = false {
		r, err := l.Start(ctx, log)
		if !errors.As(err, new(*net.DNSError)) || os.Getenv(Supervised) == "" || time.Now().After(end) {
			return r, err
		}
		if first {
			log.Warn("waiting for DNS", "err", err, "atMost", nameWait)
		}
		if !run.Sleep(ctx, 500*time.Millisecond, nil) {
			return nil, err
		}
	}
}

// leave runs r.Leave until a second signal.
func leave(r *Running, log *daemon.Log) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	log.Info("stopping")
	if r.Leave != nil {
		r.Leave(ctx)
	}
}

// shutdown stops r, and gives it r.Drain to finish its work.
func shutdown(r *Running) error {
	r.Drain = cmp.Or(r.Drain, 30*time.Second)
	ctx, cancel := context.WithTimeout(context.Background(), r.Drain)
	defer cancel()
	return r.Shutdown(ctx)
}

// pages is the HTTP server of a daemon, with the console that it serves.
type pages struct {
	*daemon.HTTPServer
	console *console.Console
}

// listenHTTP starts serving the console, health and metrics. It also returns the line that announces their address.
// The pages are nil if HTTP is off.
func listenHTTP(
	ctx context.Context,
	c *daemon.Config,
	r *Running,
	log *slog.Logger,
) (*pages, string, error) {
	if c.HTTPPort == 0 {
		return nil, "", nil
	}

	port, err := c.ServerTLS(log)
	if err != nil {
		return nil, "", err
	}
	con, err := console.New(console.Options{
		NameServers:   r.Servers,
		TLS:           r.TLS,
		Credentials:   r.Node,
		PasswordFile:  c.Passwords,
		UsersNeedTLS:  port.Required,
		Broker:        r.Broker,
		UsersRequired: r.UsersRequired,
		Logger:        log,
	})
	if err != nil {
		return nil, "", fmt.Errorf("consolePasswordFile: %w", err)
	}
	admit := r.Admit
	if c.HTTPAddress != "" || c.Passwords != "" {
		admit = nil // the user has chosen who reaches the port, or who logs in
	}
	h, err := daemon.ListenHTTP(ctx, daemon.HTTPOptions{
		Admit:   admit,
		Address: c.HTTPAddress,
		Port:    c.HTTPPort,
		AnyPort: c.AnyHTTPPort,
		Metrics: r.Metrics,
		Console: con,
		Guard:   con.Guard,
		TLS:     port.Config,
		Alive:   r.Alive,
		Ready:   r.Ready,
		Notes:   r.Notes,
		Logger:  log,
	})
	if err != nil && c.AnyHTTPPort {
		// The user did not choose this address, so the daemon starts without it.
		log.Warn("there is no console, and no health and metrics over HTTP", "err", err)
		return nil, "", nil
	}
	if err != nil {
		return nil, "", err
	}

	where := "Console, /metrics, /healthz and /readyz: " + h.URL() + "\n"
	return &pages{h, con}, where, nil
}

// Shutdown ends the requests, then closes the console.
func (p *pages) Shutdown(ctx context.Context) error {
	return errors.Join(p.HTTPServer.Shutdown(ctx), p.console.Close(ctx))
}

// oneLine returns the text of err on one line. errors.Join puts each error on a line of its own.
func oneLine(err error) string {
	lines := strings.FieldsFunc(err.Error(), func(r rune) bool {
		return r == '\n'
	})
	return strings.Join(lines, "; ")
}
