package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os/signal"
	"strings"
	"syscall"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/client"
	"rmq/cmd/internal/zone"
	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/base/version"
)

// Exit codes.
const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = 2
	exitInterrupted = 130
)

// usageError is bad input: nothing was done.
type usageError struct{ err error }

func (e *usageError) Error() string {
	return e.err.Error()
}

func (e *usageError) Unwrap() error { return e.err }

// usage formats a [usageError], which ends the program with exit code 2.
func usage(format string, args ...any) error {
	return &usageError{fmt.Errorf(format, args...)}
}

// errFaults ends the program with exit code 1. The command has already printed the faults.
var errFaults = errors.New("faults")

// realMain runs the program with the given arguments and outputs, and returns the exit code.
func realMain(args []string, stdout, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := zone.Local(); err != nil {
		fmt.Fprintln(stderr, "mqadmin:", err)
	}

	root := newRootCmd(stdout, stderr)
	args = spellOutBrokerName(args)
	root.SetArgs(args)
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) { noteRepeated(cmd.Flags(), args, stderr) }
	err := root.ExecuteContext(ctx)

	code := exitCode(ctx, err)
	if code != exitOK && !errors.Is(err, errFaults) {
		fmt.Fprintln(stderr, "mqadmin:", oneLine(err))
	}
	return code
}

// noteRepeated warns of each value in args that a later one of the same flag replaces. That is not an error, since a script may
// override its own defaults. The values are left out, because one may be a password.
func noteRepeated(declared *pflag.FlagSet, args []string, stderr io.Writer) {
	again := pflag.NewFlagSet("", pflag.ContinueOnError)
	again.SetOutput(io.Discard)
	again.SetNormalizeFunc(kebab)
	again.AddFlagSet(declared)
	given := map[string]string{}
	_ = again.ParseAll(args, func(l *pflag.Flag, value string) error { // the command has reported any error
		switch l.Value.(type) {
		case pflag.SliceValue, *changeList:
			return nil
		}
		if earlier, ok := given[l.Name]; ok && earlier != value {
			fmt.Fprintf(stderr, "mqadmin: %s is given more than once: only the last value counts\n", flagName(l))
		}
		given[l.Name] = value
		return nil
	})
}

// exitCode returns the exit code for a command's error.
func exitCode(ctx context.Context, err error) int {
	var (
		bad   *usageError
		size  *storetool.SizeError
		space *storetool.SpaceError
		newer *engine.VersionError
		limit *client.LimitError
	)
	switch {
	case err == nil:
		return exitOK
	case ctx.Err() != nil:
		return exitInterrupted
	case errors.As(err, &bad),
		errors.As(err, &size),
		errors.As(err, &space),
		errors.As(err, &newer),
		errors.As(err, &limit),
		errors.Is(err, storetool.ErrNoStore),
		errors.Is(err, storetool.ErrInUse),
		errors.Is(err, storetool.ErrExists),
		errors.Is(err, storetool.ErrInput):
		return exitUsage
	}
	return exitFailed
}

// oneLine returns the text of err on one line. errors.Join puts each error on a line of its own.
func oneLine(err error) string {
	lines := strings.FieldsFunc(err.Error(), func(r rune) bool {
		return r == '\n'
	})
	return escaped(strings.Join(lines, "; "), "")
}

func newRootCmd(stdout, stderr io.Writer) *cobra.Command {
	cobra.EnableCaseInsensitive = true // as stock tools
	root := &cobra.Command{
		Use:   "mqadmin",
		Short: "Administer clusters and stores",
		Long: `Administer clusters and stores.

Commands, flags and columns are those of the mqadmin of Apache RocketMQ 5, which also works; --json
prints JSON instead of columns. Exit codes: 0 done; 1 rejected, or something went wrong; 2 bad
input, nothing was done; 130 interrupted.`,
		Version:       version.String(),
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          suggest,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cmd.Help()
		},
	}

	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SetGlobalNormalizationFunc(kebab)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		words := cmd.Flags().Args()
		if !cmd.HasParent() && len(words) > 0 {
			// The flags belong to a command that does not exist: report the command, not its flags.
			return suggest(cmd, words)
		}
		// pflag has one message for a word and for a number that is too large.
		if bad, ok := errors.AsType[*pflag.InvalidValueError](err); ok && bad.GetFlag().Value.Type() == "int32" {
			err = fmt.Errorf("%w of at most %d", err, math.MaxInt32)
		}
		return usage("%v: see %s --help", err, cmd.CommandPath())
	})

	for _, fam := range families() {
		root.AddGroup(&cobra.Group{ID: fam.id, Title: fam.title})
		for _, c := range fam.commands {
			root.AddCommand(newClusterCmd(c, fam.id, stdout, stderr))
		}
	}
	for need, commands := range absent {
		for _, name := range commands {
			root.AddCommand(newAbsentCmd(name, need))
		}
	}
	root.AddCommand(
		newStoreCmd(stdout),
		newReadyCmd(stdout),
		newQuickstartCmd(stdout),
		newManCmd(root),
	)
	setUpHelp(root)
	return root
}

// known refuses a word that is not a subcommand, and lists the subcommands.
func known(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	choices := strings.Join(commandNames(cmd), ", ")
	return usage("%s knows no %q: use %s", cmd.CommandPath(), args[0], choices)
}

// kebab converts the Java spelling of a flag (mappedFileSizeCommitLog, showClientIP) to ours.
func kebab(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	var b strings.Builder
	letters := []rune(name)
	for i, r := range letters {
		if unicode.IsUpper(r) {
			// A run of capitals is one word. Only its last letter may begin the next one, as in showIPList.
			if i > 0 && letters[i-1] != '-' {
				beginsRun := !unicode.IsUpper(letters[i-1])
				beginsWord := i+1 < len(letters) && unicode.IsLower(letters[i+1])
				if beginsRun || beginsWord {
					b.WriteByte('-')
				}
			}
			r = unicode.ToLower(r)
		}
		b.WriteRune(r)
	}
	return pflag.NormalizedName(b.String())
}
