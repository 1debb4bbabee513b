package process

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"rmq/internal/server/daemon/keyhelp"
)

// HelpWidth is the width of the help in columns.
const HelpWidth = 100

const keysAreFlags = "\nEvery key of the property file is a flag too: --listen-port=VALUE sets listenPort.\n"

// Help is the text of --help and --help-all.
type Help struct {
	Program  string // the name that the user has typed
	Summary  string // begins with a verb
	Examples []string
	Common   []CommonFlag             // the flags of --help, in this order
	Notes    string                   // lines after the flags of --help-all
	Keys     func() keyhelp.Reference // the end of --help-all
}

// CommonFlag is a flag or a key that --help shows.
type CommonFlag struct {
	Name  string
	Usage string // only for a key, with the name of its value in backquotes
}

// head returns the help up to the end of the flags.
func (h Help) head(set *pflag.FlagSet) string {
	return fmt.Sprintf("%s\n\nUsage: %s [flags]\n\nExamples:\n  %s\n\nFlags:\n%s",
		h.Summary, h.Program, strings.Join(h.Examples, "\n  "), set.FlagUsagesWrapped(HelpWidth))
}

// short returns the text of --help.
func (h Help) short(set *pflag.FlagSet) string {
	defaults := map[string]string{}
	for _, section := range h.Keys().Sections {
		for _, key := range section.Keys {
			defaults[key.Name] = strings.ReplaceAll(key.Default, "`", "")
		}
	}

	common := pflag.NewFlagSet("", pflag.ContinueOnError)
	common.SortFlags = false
	for _, c := range h.Common {
		flag := *set.Lookup(c.Name)
		if c.Usage != "" {
			flag.Hidden = false
			flag.Usage = c.Usage
		}
		if value := defaults[c.Name]; value != "" && value != "empty" {
			flag.Usage += " (default " + value + ")"
		}
		common.AddFlag(&flag)
	}
	return h.head(common) + keysAreFlags +
		fmt.Sprintf("'%s --help-all' describes all flags and keys.\n", h.Program)
}

// full returns the text of --help-all.
func (h Help) full(set *pflag.FlagSet) string {
	return h.head(set) + h.Notes + keysAreFlags + h.Keys().Usage()
}
