// Package helptest checks that the help of all programs has one style.
package helptest

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// verbs may begin a help. Add any other imperative that a new command needs.
var verbs = strings.Fields(`Abandon Add Administer Benchmark Change Chart Check Compare Copy Count Create Delete Dump
	Export Extract Find Import List Measure Monitor Print Promote Redeliver Remove Repair Resend Reset Restore Resume
	Run Send Set Show Skip Stop Store Switch Transfer Trigger`)

var (
	// typeAsValue matches a flag whose value has the name of its Go type.
	typeAsValue = regexp.MustCompile(`(?m)^ +(-\w, )?--[\w-]+ (strings?|stringArray|u?int(s|\d*)|float\d*)(\[.*\])?  `)
	// dialect matches words that the field has its own terms for.
	dialect = regexp.MustCompile(`(?i)\b(so many|likewise|modest|stock|refuses?|damaged?|answers?|says?|drills?|sick leader)\b`)
)

// Text checks a printed help. Only examples may be wider than width, so that they can be copied.
func Text(t *testing.T, help string, width int) {
	t.Helper()
	beginsWithVerb(t, help)
	assert.Empty(t, typeAsValue.FindAllString(help, -1), "name the value: put a word of the usage in backquotes")
	assert.Empty(t, dialect.FindAllString(strings.Join(strings.Fields(help), " "), -1), "use the field's words")
	assert.NotContains(t, help, "`")

	before, rest, found := strings.Cut(help, "\nExamples:\n  ")
	assert.True(t, found, "add an example")
	_, after, _ := strings.Cut(rest, "\n\n")
	for line := range strings.SplitSeq(before+after, "\n") {
		assert.LessOrEqual(t, utf8.RuneCountInString(line), width, line)
	}
}

func beginsWithVerb(t *testing.T, text string) {
	t.Helper()
	first, _, _ := strings.Cut(text, " ")
	assert.Contains(t, verbs, strings.TrimSuffix(first, ","), "begin with a verb")
}

// Commands checks the help of each visible command of a program, and calls example with the arguments of each example.
func Commands(t *testing.T, cmd *cobra.Command, width int, example func(t *testing.T, args []string)) {
	t.Run(cmd.CommandPath(), func(t *testing.T) {
		var help strings.Builder
		cmd.SetOut(&help)
		cmd.InitDefaultHelpFlag()
		require.NoError(t, cmd.Help())
		Text(t, help.String(), width)
		beginsWithVerb(t, cmd.Short)

		for line := range strings.Lines(cmd.Example) {
			line, _, _ = strings.Cut(line, " > ")
			example(t, strings.Fields(line)[1:])
		}
	})
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			Commands(t, sub, width, example)
		}
	}
}

// Parse checks that root accepts the flags and arguments, and returns the command that they select. It runs nothing.
func Parse(t *testing.T, root *cobra.Command, args []string) *cobra.Command {
	t.Helper()
	cmd, rest, err := root.Find(args)
	require.NoError(t, err, args)
	require.NoError(t, cmd.ParseFlags(rest), args)
	require.NoError(t, cmd.ValidateArgs(cmd.Flags().Args()), args)
	return cmd
}
