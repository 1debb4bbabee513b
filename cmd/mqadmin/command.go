package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmq/client"
	"rmq/internal/base/config"
	"rmq/message"
)

// command is one row of the table of subcommands that work on a cluster.
type command struct {
	name  string
	short string
	// setup declares the flags, with the names and letters of the stock tools, and returns the action that uses them.
	setup func(f *flags) action
}

// action does a command's work. [show] prints the result; nil prints nothing. An action may return both a result and
// an error: the work done before the error is then printed too.
type action func(ctx context.Context, t *tool) (any, error)

// family is a set of commands under one heading of the help.
type family struct {
	id       string
	title    string
	commands []command
}

// families returns all commands that work on a cluster, in the order of the help.
func families() []family {
	return []family{
		{"cluster", "Clusters and brokers:",
			slices.Concat(clusterCommands(), brokerCommands(), replicaCommands(), quotaCommands(), setupCommands())},
		{"namesrv", "Name servers:", namesrvCommands()},
		{"topic", "Topics:", slices.Concat(topicCommands(), topicInfoCommands())},
		{"group", "Consumer groups, producers and offsets:",
			slices.Concat(groupCommands(), consumerCommands(), offsetCommands())},
		{"lite", "Lite topics:", liteCommands()},
		{"message", "Messages:", slices.Concat(messageCommands(), readCommands(), sendCommands())},
		{"access", "Users and access control:", accessCommands()},
		{"export", "Exports and monitoring:", slices.Concat(exportCommands(), monitorCommands())},
	}
}

// tool is the environment of a command.
type tool struct {
	admin  *client.Admin
	in     io.Reader
	out    io.Writer // for results
	json   bool      // --json was given
	stderr io.Writer // for notes

	options client.Options // of admin
	// leftOut is the first part of its work that the command could not do. It does the rest, and then fails.
	leftOut error
}

func (t *tool) leaveOut(why error) {
	t.leftOut = cmp.Or(t.leftOut, why)
}

func (t *tool) client() *client.Client {
	return t.admin.Client()
}

// note prints a remark beside the result.
func (t *tool) note(format string, args ...any) {
	fmt.Fprintln(t.stderr, "mqadmin:", textf(format, args...))
}

// defaultNamesrv is used when neither -n nor NAMESRV_ADDR is set.
const defaultNamesrv = "127.0.0.1:9876"

// newClusterCmd builds the cobra command for c, and adds the flags that all commands for a cluster share.
func newClusterCmd(c command, group string, stdout, stderr io.Writer) *cobra.Command {
	var namesrv string
	var at reach
	var asJSON bool
	cmd := &cobra.Command{
		Use:     c.name,
		Short:   c.short,
		GroupID: group,
		Args:    strayWords,
	}

	// The help lists flags in the order of their declaration, so the command's own come first.
	f := &flags{FlagSet: cmd.Flags()}
	f.SortFlags = false
	act := c.setup(f)
	f.StringVarP(&namesrv, "namesrv-addr", "n", os.Getenv("NAMESRV_ADDR"),
		"`addresses` of name servers, as host:port;host:port (default $NAMESRV_ADDR, else "+defaultNamesrv+")")
	// The usage text names the default. Do not print the value of this environment beside it.
	f.Lookup("namesrv-addr").DefValue = ""
	at.flags(f.FlagSet)
	f.BoolVar(&asJSON, "json", false, "print JSON")
	if f.words != nil {
		cmd.Use += " " + strings.Join(f.words, "|")
		cmd.Args = f.oneWord
		cmd.ValidArgs = f.words
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if f.words != nil {
			f.word = args[0]
		}
		if err := f.check(cmd.CommandPath()); err != nil {
			return err
		}

		namesrv = cmp.Or(namesrv, defaultNamesrv)
		return at.with(cmd.Context(), namesrv, func(admin *client.Admin, o client.Options) error {
			t := &tool{
				options: o,
				admin:   admin,
				in:      cmd.InOrStdin(),
				out:     stdout,
				stderr:  stderr,
				json:    asJSON,
			}
			res, err := act(cmd.Context(), t)
			// Some brokers may have answered before the error.
			if !isNil(res) {
				err = errors.Join(show(stdout, res, asJSON), err)
			}
			return errors.Join(err, t.leftOut)
		})
	}
	return cmd
}

// strayWords ignores words that belong to no flag, as stock tools do. Commands that delete refuse them.
func strayWords(cmd *cobra.Command, args []string) error {
	if len(args) > 0 && strings.HasPrefix(cmd.Name(), "delete") {
		return usage("%s takes flags only, not %q: see %s --help", cmd.Name(), args[0], cmd.CommandPath())
	}
	for _, word := range args {
		if meant := config.Dash(word); meant != "" {
			return usage("%q begins with another dash than -: write %s", word, meant)
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "mqadmin: %q belongs to no flag and is ignored: see %s --help\n",
			word, cmd.CommandPath())
	}
	return nil
}

// oneWord refuses anything but one of the words.
func (f *flags) oneWord(cmd *cobra.Command, args []string) error {
	if len(args) != 1 || !slices.Contains(f.words, args[0]) {
		return usage("say one of %s: see %s --help", strings.Join(f.words, ", "), cmd.CommandPath())
	}
	return nil
}

// choice declares a word, before or after the flags, that selects the action.
func (f *flags) choice(words ...string) *string {
	f.words = words
	return &f.word
}

// flags declares the flags of one command, and records which of them must be given.
type flags struct {
	*pflag.FlagSet
	required []string
	whom     *target  // if set, exactly one of -b and -c must be given
	words    []string // if set, exactly one of these words must be given
	word     string   // the word that was given
}

// text declares an optional string whose default is value.
func (f *flags) text(name, letter, value, usage string) *string {
	return f.StringP(name, letter, value, usage)
}

// need declares a text that must be given.
func (f *flags) need(name, letter, usage string) *string {
	f.required = append(f.required, name)
	return f.StringP(name, letter, "", usage+" (required)")
}

// number declares an optional integer whose default is value.
func (f *flags) number(name, letter string, value int64, usage string) *int64 {
	return f.Int64P(name, letter, value, usage)
}

// needNumber declares a number that must be given.
func (f *flags) needNumber(name, letter, usage string) *int64 {
	f.required = append(f.required, name)
	v := f.Int64P(name, letter, 0, usage+" (required)")
	f.Lookup(name).DefValue = "0"
	return v
}

// needQueue declares the number of a queue, which must be given.
func (f *flags) needQueue(name, letter string) *int32 {
	f.required = append(f.required, name)
	return f.Int32P(name, letter, 0, "queue `id` (required)")
}

// address declares -b, the address of a broker.
func (f *flags) address(name, usage string) *string {
	var v string
	f.VarP((*address)(&v), name, "b", usage)
	return &v
}

// needAddress declares an address that must be given.
func (f *flags) needAddress(name, usage string) *string {
	f.required = append(f.required, name)
	return f.address(name, usage+" (required)")
}

// flag declares a flag without a value.
func (f *flags) flag(name, letter, usage string) *bool {
	return f.BoolP(name, letter, false, usage)
}

// truth declares a flag whose value is true or false.
func (f *flags) truth(name, letter string, value bool, usage string) *bool {
	v := truth(value)
	f.VarP(&v, name, letter, usage)
	return (*bool)(&v)
}

// ignored declares a flag that stock tools have and that means nothing here.
func (f *flags) ignored(name, letter, why string) {
	f.StringP(name, letter, "", "the `value` is ignored: "+why)
}

// target declares the two ways to select brokers: -b one, -c those of a cluster.
func (f *flags) target(verb string) *target {
	t := &target{}
	f.VarP((*address)(&t.addr), "broker-addr", "b", verb+" the broker at this `host:port`")
	f.StringVarP(&t.cluster, "cluster-name", "c", "", verb+" the brokers of this `cluster`")
	return t
}

// needTarget is target for a command that requires one of them.
func (f *flags) needTarget(verb string) *target {
	f.whom = f.target(verb)
	return f.whom
}

// check returns a usage error if a required flag is missing. path is the command as the user types it.
func (f *flags) check(path string) error {
	for _, name := range f.required {
		l := f.Lookup(name)
		if l.Value.String() == "" || !l.Changed {
			return usage("give %s: see %s --help", flagName(l), path)
		}
	}
	if f.whom == nil {
		return nil
	}

	hasAddr := f.whom.addr != ""
	hasCluster := f.whom.cluster != ""
	if hasAddr == hasCluster {
		addrFlag := flagName(f.Lookup("broker-addr"))
		clusterFlag := flagName(f.Lookup("cluster-name"))
		return usage("give one of %s and %s: see %s --help", addrFlag, clusterFlag, path)
	}
	return nil
}

// flagName spells a flag for an error message, such as "-t (--topic)".
func flagName(l *pflag.Flag) string {
	if l.Shorthand == "" {
		return "--" + l.Name
	}
	return "-" + l.Shorthand + " (--" + l.Name + ")"
}

// truth is a flag whose value is true or false. The value is a separate word, as in the stock tools.
type truth bool

func (v *truth) String() string {
	return strconv.FormatBool(bool(*v))
}

func (v *truth) Type() string { return "true|false" }

func (v *truth) Set(text string) error {
	b, err := strconv.ParseBool(strings.ToLower(text))
	if err != nil {
		return errors.New("say true or false")
	}
	*v = truth(b)
	return nil
}

// address is a flag whose value is host:port.
type address string

func (v *address) String() string {
	return string(*v)
}

func (v *address) Type() string { return "host:port" }

func (v *address) Set(text string) error {
	host, port, err := net.SplitHostPort(text)
	if err != nil || host == "" || port == "" {
		return errors.New("write host:port, like 127.0.0.1:10911")
	}
	*v = address(text)
	return nil
}

// target selects the brokers of a command.
type target struct {
	addr    string // one broker, or
	cluster string // all brokers of a cluster
	checked bool   // by expectMasters
}

// brokerLister returns the addresses of the brokers that a command works on, as [target.masters] does.
type brokerLister func(context.Context, *tool) ([]string, error)

// masters returns the addresses of the selected masters. The command fails in the end if a broker has none.
func (x *target) masters(ctx context.Context, t *tool) ([]string, error) {
	t.expectMasters(ctx, x)
	return x.addrs(ctx, t.admin.Masters)
}

// all is masters with the slaves.
func (x *target) all(ctx context.Context, t *tool) ([]string, error) {
	t.expectMasters(ctx, x)
	return x.running(ctx, t)
}

// running is all for a command that shows the state of processes, which a stopped broker does not have.
func (x *target) running(ctx context.Context, t *tool) ([]string, error) {
	return x.addrs(ctx, t.admin.Brokers)
}

// addrs returns the address of -b, or else those that of finds for the cluster of -c. An empty cluster is an error.
func (x *target) addrs(
	ctx context.Context,
	of func(context.Context, string) ([]string, error),
) ([]string, error) {
	if x.addr != "" {
		return []string{x.addr}, nil
	}
	addrs, err := of(ctx, x.cluster)
	if err == nil && len(addrs) == 0 {
		err = fmt.Errorf("cluster %s: %w: none of its brokers is alive", x.cluster, client.ErrNoBroker)
	}
	return addrs, err
}

// sinceEpoch converts a count since 1970 to a time. The unit is milliseconds, but the output of date +%s and
// date +%s%N works too: as milliseconds, those numbers would be before RocketMQ or thousands of years ahead.
func sinceEpoch(n int64) time.Time {
	const (
		firstSeconds = 1_000_000_000       // September 2001
		firstMillis  = 100_000_000_000     // as seconds: the year 5138
		firstMicros  = 100_000_000_000_000 // as milliseconds: the same
		firstNanos   = firstMicros * 1000
	)
	switch {
	case n >= firstNanos:
		return time.Unix(0, n)
	case n >= firstMicros:
		return time.UnixMicro(n)
	case n >= firstMillis, n < firstSeconds:
		return time.UnixMilli(n)
	}
	return time.Unix(n, 0)
}

// parseTime parses a time as stock tools do: now, milliseconds since 1970, or 2006-01-02#15:04:05:000.
func parseTime(flag, text string) (time.Time, error) {
	if text == "now" {
		return time.Now(), nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err == nil && n >= 0 {
		return sinceEpoch(n), nil
	}

	i := strings.LastIndexByte(text, ':')
	if i > 0 && strings.Count(text, ":") == 3 {
		// Go's layouts need a dot before the milliseconds.
		dotted := text[:i] + "." + text[i+1:]
		t, err := time.ParseInLocation("2006-01-02#15:04:05.000", dotted, time.Local)
		if err == nil {
			return t, nil
		}
	}
	return time.Time{}, usage("--%s=%s is not a time: "+
		"write now, milliseconds since 1970, or like 2026-01-31#23:59:59:000", flag, text)
}

// advise appends a remedy to the errors that have a known one.
func advise(err error, namesrv string) error {
	switch {
	case err == nil, errors.As(err, new(*usageError)):
		return err
	case strings.Contains(err.Error(), "the request is not signed"):
		return fmt.Errorf("%w: use --credentials FILE", err)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("%w: name the CA of that server as tls.client.trustCertPath in the file of --tls-config-file", err)
	case errors.As(err, new(*client.NotWritableError)):
		return fmt.Errorf("%w: see mqadmin topicRoute; updateTopicPerm allows writes to a topic, "+
			"addWritePerm to a broker, and updateBrokerConfig -k brokerPermission -v 6 "+
			"where getBrokerConfig shows another number", err)
	case errors.Is(err, client.ErrNoRoute) && strings.Contains(err.Error(), message.RetryPrefix):
		return fmt.Errorf("%w: no member of it was ever online, "+
			"see mqadmin consumerProgress, or give a topic with -t", err)
	case errors.Is(err, client.ErrNoRoute) && strings.Contains(err.Error(), "mqadmin updateTopic"):
		return fmt.Errorf("%w, or start its brokers: see mqadmin clusterList", err)
	case errors.Is(err, client.ErrNoRoute):
		return fmt.Errorf("%w: see mqadmin topicList, or make it with mqadmin updateTopic -c CLUSTER -t TOPIC", err)
	case strings.Contains(err.Error(), "connect to "+firstServer(namesrv)+": "):
		return fmt.Errorf("%w: no name server responds there, give another one with -n or NAMESRV_ADDR", err)
	}
	return err
}

// firstServer returns the first address in a list of the form host:port;host:port.
func firstServer(namesrv string) string {
	first, _, _ := strings.Cut(namesrv, ";")
	return first
}

// absent lists the commands of the stock tools that are not implemented, by the feature that they would need.
var absent = map[string][]string{
	"the access control of 4.9": {
		"updateAclConfig", "deleteAclConfig", "deleteAccessConfig",
		"clusterAclConfigVersion", "updateGlobalWhiteAddr", "getAclConfig",
	},
	"reading passwords": {"copyUser"},
	"a controller": {
		"getControllerMetaData", "getControllerConfig", "updateControllerConfig", "cleanBrokerMetadata",
	},
	"replication":        {"resetMasterFlushOffset"},
	"POP records":        {"exportPopRecord"},
	"a second timer":     {"switchTimerEngine"},
	"static topics":      {"updateStaticTopic", "remappingStaticTopic"},
	"a broker container": {"addBroker", "removeBroker"},
	"compaction topics":  {"dumpCompactionLog"},
	"cold data": {
		"getColdDataFlowCtrInfo", "updateColdDataFlowCtrGroupConfig",
		"removeColdDataFlowCtrGroupConfig", "setCommitLogReadAheadMode",
	},
	"a RocksDB store": {"exportMetadataInRocksDB", "rocksDBConfigToJson", "checkRocksdbCqWriteProgress"},
}

// newAbsentCmd is a command that explains why it is not implemented, whatever its flags.
func newAbsentCmd(name, need string) *cobra.Command {
	return &cobra.Command{
		Use:                name,
		Short:              "Not here: it is for " + need,
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return usage("%s is for %s, which this version does not have", name, need)
		},
	}
}

// commandNames returns the names of the subcommands of cmd.
func commandNames(cmd *cobra.Command) (names []string) {
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	return names
}

// suggest refuses a word that is not a command, and suggests the nearest name.
func suggest(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}

	path := cmd.CommandPath()
	near := config.Nearest(args[0], commandNames(cmd))
	if near != "" {
		return usage("%s knows no %q: did you mean %s? See %s --help", path, args[0], near, path)
	}
	return usage("%s knows no %q: see %s --help", path, args[0], path)
}
