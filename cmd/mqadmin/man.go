package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// newManCmd writes the manual of root, one page a command, in section 1.
func newManCmd(root *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use:    "man DIR",
		Short:  "Write manual pages into a directory",
		Hidden: true,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usage("man takes one directory: see %s --help", cmd.CommandPath())
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return usage("%v", err)
			}
			return writeMan(args[0], root)
		},
	}
}

// writeMan writes the pages of cmd and of all visible commands below it into dir.
func writeMan(dir string, cmd *cobra.Command) error {
	name := manName(cmd)
	file := filepath.Join(dir, name+".1")
	text := manPage(name, cmd)
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		return err
	}
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			if err := writeMan(dir, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// manName returns the name of the page of cmd, such as mqadmin-store-dump.
func manName(cmd *cobra.Command) string {
	return strings.ReplaceAll(cmd.CommandPath(), " ", "-")
}

// manPage returns the page of cmd, written in the man macros of roff.
func manPage(name string, cmd *cobra.Command) string {
	var b strings.Builder
	line := func(format string, args ...any) {
		fmt.Fprintf(&b, format+"\n", args...)
	}

	line(`.TH "%s" "1" "" "rmq" "mqadmin"`, roff(strings.ToUpper(name)))
	line(".SH NAME\n%s \\- %s", roff(name), roff(cmd.Short))
	line(".SH SYNOPSIS\n.B %s", roff(cmd.UseLine()))
	if cmd.Long != "" {
		paragraphs := strings.ReplaceAll(roff(cmd.Long), "\n\n", "\n.PP\n")
		line(".SH DESCRIPTION\n%s", paragraphs)
	}

	if cmd.HasAvailableLocalFlags() {
		line(".SH OPTIONS")
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			kind, text := pflag.UnquoteUsage(f)
			spelled := "--" + f.Name
			if f.Shorthand != "" {
				spelled = "-" + f.Shorthand + ", " + spelled
			}
			line(".TP\n\\fB%s\\fR \\fI%s\\fR\n%s", roff(spelled), roff(kind), roff(text))
		})
	}

	if cmd.Example != "" {
		line(".SH EXAMPLES\n.nf\n%s\n.fi", roff(cmd.Example))
	}

	// Every command has a page of its own, so link to the parent and to the subcommands.
	var related []string
	if cmd.HasParent() {
		related = append(related, manName(cmd.Parent()))
	}
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			related = append(related, manName(c))
		}
	}
	if len(related) > 0 {
		line(".SH SEE ALSO")
		for _, r := range related {
			line(".BR %s (1)", roff(r))
		}
	}
	return b.String()
}

// roff escapes the characters that the formatter would interpret: backslashes, hyphens, and dots and quotes at the
// start of a line.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text)
	lines := strings.Split(text, "\n")
	for i, l := range lines {
		if strings.HasPrefix(l, ".") || strings.HasPrefix(l, "'") {
			lines[i] = `\&` + l
		}
	}
	return strings.Join(lines, "\n")
}
