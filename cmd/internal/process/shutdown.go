package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"rmq/internal/base/config"
	"rmq/internal/base/version"
	"rmq/internal/server/daemon"
)

// stopRequest holds the command line of mqshutdown.
type stopRequest struct {
	role    string        // "broker" or "namesrv"
	file    string        // if set, stop only the daemon that was started with this file
	timeout time.Duration // for all daemons together
	home    string        // the pid files are in its run directory
}

// Shutdown is the main of mqshutdown: it signals daemons to drain, waits for their end and returns the exit
// code: 0 all have ended; 1 none was there, or one did not end in time; 2 bad input.
func Shutdown(args []string, stdout, stderr io.Writer) int {
	fail := func(code int, err error) int {
		fmt.Fprintln(stderr, "mqshutdown:", oneLine(err))
		return code
	}

	r, help, err := parseStop(args)
	if err != nil {
		return fail(ExitRefused, err)
	}
	if help != "" {
		fmt.Fprint(stdout, help)
		return ExitOK
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := stopAll(ctx, r, stdout); err != nil {
		return fail(ExitFailed, err)
	}
	return ExitOK
}

var stopHelp = Help{
	Program: "mqshutdown broker|namesrv",
	Summary: "Stop the brokers or name servers of this host gracefully, and wait until they have exited.\n\n" +
		"They are found by their pid files in ROCKETMQ_HOME/run.\n" +
		"Without that variable they are those of this user, this installation or the systemd units.\n" +
		"The key rocketmqHome in the file of -c overrides ROCKETMQ_HOME.",
	Examples: []string{
		"mqshutdown broker",
		"mqshutdown broker -c conf/broker.conf --timeout=5m",
		"mqshutdown namesrv",
	},
}

// parseStop parses the command line. If help is not empty, the caller prints it and stops nothing.
func parseStop(args []string) (r stopRequest, help string, err error) {
	set := pflag.NewFlagSet("mqshutdown", pflag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.SortFlags = false
	set.StringVarP(&r.file, "config-file", "c", "", "stop only the server that was started with this property `file`")
	set.DurationVar(&r.timeout, "timeout", time.Minute, "maximum `time` to wait for the servers to exit")
	wantsHelp := set.BoolP("help", "h", false, "print this help, and exit")
	wantsVersion := set.Bool("version", false, "print the version, and exit")
	if err := set.Parse(args); err != nil {
		return r, "", fmt.Errorf("%w: see mqshutdown --help", err)
	}

	if *wantsVersion {
		return r, "mqshutdown " + version.String() + "\n", nil
	}
	if *wantsHelp {
		return r, stopHelp.head(set), nil
	}

	roles := []string{"broker", "namesrv"}
	if len(set.Args()) != 1 || !slices.Contains(roles, set.Arg(0)) {
		return r, "", fmt.Errorf("say what to stop: mqshutdown broker, or mqshutdown namesrv; got %q", set.Args())
	}
	if r.timeout <= 0 {
		return r, "", fmt.Errorf("--timeout is %s: use more than 0s", r.timeout)
	}
	r.role = set.Arg(0)
	r.home = os.Getenv("ROCKETMQ_HOME")
	if r.file == "" {
		return r, "", nil
	}

	text, err := os.ReadFile(r.file)
	if err != nil {
		return r, "", fmt.Errorf("read -c: %w", err)
	}
	settings, err := config.FileSettings(r.file, text)
	// The file belongs to the daemon: only the place of its pid file matters here.
	for _, s := range settings {
		if s.Key == "rocketmqHome" {
			r.home = config.Clean(s.Value)
		}
	}
	return r, "", err
}

// stopAll stops the daemons that r selects, and waits until they have ended.
func stopAll(ctx context.Context, r stopRequest, stdout io.Writer) error {
	found, err := daemon.Find(r.home, r.role, r.file)
	if err != nil {
		return err
	}
	if len(found) == 0 {
		dir, err := daemon.RunDir(r.home)
		if err != nil {
			return err
		}
		if r.file != "" {
			return fmt.Errorf("no %s runs that was started with %s: %s has no pid file of one", r.role, r.file, dir)
		}
		return fmt.Errorf("no %s runs: %s has no pid file of one; "+
			"if it has another home, set ROCKETMQ_HOME or use -c FILE", r.role, dir)
	}

	// Signal all of them before waiting for any, so that they drain in parallel within one timeout.
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	for i := range found {
		p := &found[i]
		fmt.Fprintf(stdout, "stopping %s %d at %s\n", r.role, p.PID, p.Address)
		err = errors.Join(err, p.Terminate())
	}

	for i := range found {
		p := &found[i]
		waitErr := p.WaitGone(ctx)
		switch {
		case errors.Is(waitErr, context.DeadlineExceeded):
			late := fmt.Errorf("%s %d has not ended after %s: it may still drain; wait, or kill it",
				r.role, p.PID, r.timeout)
			err = errors.Join(err, late)
		case waitErr != nil:
			err = errors.Join(err, waitErr)
		default:
			fmt.Fprintf(stdout, "%s %d has ended\n", r.role, p.PID)
		}
	}
	return err
}

// writePIDs writes the files by which mqshutdown finds this process. The daemon works without them, so a failure is only a warning.
func writePIDs(home string, r *Running, configFile string, pages *pages, log *slog.Logger) (pids []*daemon.PIDFile) {
	var errs []error
	homes := daemon.Homes(home)
	for _, home := range homes {
		pid, err := daemon.WritePID(home, r.Role, r.Host, r.Port, configFile)
		if err == nil {
			pids = append(pids, pid)
		}
		if err == nil && pages != nil {
			err = pid.AddHTTP(pages.Addr())
		}
		if err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) == len(homes) {
		log.Warn("the pid file cannot be written: mqshutdown will not find this process", "err", errors.Join(errs...))
	}
	return pids
}
