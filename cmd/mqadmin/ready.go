package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmq/internal/server/daemon"
)

// newReadyCmd queries the daemons of this host, as a container's health check does.
func newReadyCmd(stdout io.Writer) *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use:   "ready",
		Short: "Check whether the brokers and name servers of this host are ready",
		Long: `Check whether the brokers and name servers of this host are ready; exit 0 if all are.

The command finds them by their pid files in ROCKETMQ_HOME/run, and queries /readyz.
Right after a start, use --wait: it waits until a broker and all other started servers are ready.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return awaitReadiness(cmd.Context(), os.Getenv("ROCKETMQ_HOME"), wait, stdout)
		},
	}
	c.Flags().DurationVar(&wait, "wait", 0, "maximum `time` to wait for a start, such as 1m")
	return c
}

// startTime is the time that a newly started program may need to write its pid file.
const startTime = time.Second

// awaitReadiness polls until a broker and all others have been ready for a while, and prints the last answer.
func awaitReadiness(ctx context.Context, home string, wait time.Duration, stdout io.Writer) error {
	end := time.Now().Add(wait)
	var ready time.Time // when the answer last changed
	var before string   // the last answer
	for {
		var said strings.Builder
		err := func() error {
			ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
			defer cancel()
			return readiness(ctx, home, &said)
		}()

		now := time.Now()
		if said.String() != before {
			ready = now
			before = said.String()
		}
		noBroker := !strings.Contains(before, "broker ")
		if err == nil && wait > 0 && noBroker {
			err = fmt.Errorf("no broker has started within %s: its log says why", wait)
		}

		// A program that has just started may have no pid file yet, so the answer must stay the same for startTime.
		settled := wait == 0 || now.Sub(ready) >= startTime
		timedOut := !now.Before(end)
		succeeded := err == nil && settled
		if succeeded || timedOut {
			_, printed := io.WriteString(stdout, before)
			return errors.Join(err, printed)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(startTime / 10):
		}
	}
}

// readiness prints a line for each daemon of home. It returns errFaults if one of them cannot take work.
func readiness(ctx context.Context, home string, stdout io.Writer) error {
	asked := 0
	faults := false
	for _, role := range []string{"namesrv", "broker"} {
		found, err := daemon.Find(home, role, "")
		if err != nil {
			return err
		}
		for _, p := range found {
			asked++
			said, err := askReady(ctx, p)
			if err != nil {
				said = err.Error()
				faults = true
			}
			fmt.Fprintf(stdout, "%s %s: %s\n", role, p.Address, said)
		}
	}

	// Without this check, a host on which nothing runs would count as ready.
	if asked == 0 {
		dir, err := daemon.RunDir(home)
		if err != nil {
			return err
		}
		return fmt.Errorf("no broker and no name server runs: %s has no pid file of one; "+
			"if they have another home, set ROCKETMQ_HOME", dir)
	}
	if faults {
		return errFaults
	}
	return nil
}

// askReady returns "ready", followed by any warnings of the process. If it cannot take work, the error gives the reason.
func askReady(ctx context.Context, p daemon.Process) (string, error) {
	if p.HTTP == "" {
		return "", errors.New("it has no health page: set httpPort")
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.HTTP+"/readyz", nil)
	if err != nil {
		return "", err
	}

	// The default transport would use a proxy from the environment.
	direct := &http.Client{Transport: &http.Transport{}}
	res, err := direct.Do(req)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(io.LimitReader(res.Body, 4096))
	_ = res.Body.Close() // only read
	if err != nil {
		return "", err
	}

	if res.StatusCode != http.StatusOK {
		words := strings.Fields(string(text))
		return "", errors.New(strings.Join(words, " "))
	}
	_, notes, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	return strings.TrimSpace("ready\n" + notes), nil
}
