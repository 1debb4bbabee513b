package process

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"rmq/internal/base/config"
)

// Flags are the values of a command line.
type Flags struct {
	File   string // -c; "" for none
	Text   []byte // the content of File
	Dir    string // --config-dir; "" for none
	Strict bool   // an unknown key is an error
	// Settings are the keys in Dir, and then those that were given as flags, in order.
	Settings []config.Setting
	// Java are the keys that Java's options in the environment set. The file overrides them.
	Java []config.Setting

	fromDir  int             // the number of Settings that Dir has given
	userHome *config.Setting // -Duser.home; nil if it is not set
	notices  []config.Notice // about arguments that have no effect
	printAll bool            // -p
	printTop bool            // -m
	help     bool
	helpAll  bool
	version  bool
}

// keyFlag is a key of the configuration as a flag.
type keyFlag struct {
	key string
	f   *Flags // collects the settings
}

func (k keyFlag) String() string { return "" }
func (k keyFlag) Type() string   { return "value" }

func (k keyFlag) Set(value string) error {
	k.f.Settings = append(k.f.Settings, config.Setting{
		Key:   k.key,
		Value: value,
		From:  config.FromFlag(config.FlagName(k.key)),
	})
	return nil
}

// nameServers is the key that -n sets.
const nameServers = "namesrvAddr"

// parse parses the arguments of a daemon. A flag may have Java's spelling or ours.
func parse(d *Daemon, args []string) (*Flags, *pflag.FlagSet, error) {
	name, keys := d.Name, d.Keys
	f := &Flags{}
	set := pflag.NewFlagSet(name, pflag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.SortFlags = false
	set.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(config.FlagName(name))
	})

	set.StringVarP(&f.File, "config-file", "c", "", "property `file` with the configuration")
	set.StringVar(&f.Dir, "config-dir", "", "`directory` with a file for each key, such as mounted secrets; overrides -c")
	set.BoolVarP(&f.printAll, "print-config-item", "p", false, "print all keys with their values and origins, and exit")
	set.BoolVarP(&f.printTop, "print-important-config", "m", false, "print the important keys, and exit")
	set.BoolVarP(&f.help, "help", "h", false, "print the common flags, and exit")
	set.BoolVar(&f.helpAll, "help-all", false, "print all flags and the meaning of each key, and exit")
	set.BoolVar(&f.version, "version", false, "print the version, and exit")
	set.BoolVar(&f.Strict, "strict-config", false, "do not start if a key is unknown")
	if slices.Contains(keys, nameServers) {
		set.VarP(keyFlag{nameServers, f}, nameServers, "n", "`addresses` of name servers, as host:port;host:port")
	} else {
		set.StringP(nameServers, "n", "", "the `value` is ignored; for old start scripts")
	}

	if d.Flags != nil {
		d.Flags(set, f)
	}

	// Every key is a flag too. They are hidden from the list of flags: Help.Keys describes them.
	for _, key := range keys {
		if set.Lookup(key) == nil {
			set.Var(keyFlag{key, f}, key, "")
			set.Lookup(key).Hidden = true
		}
	}

	args, err := spellOut(set, d, args)
	if err != nil {
		return nil, nil, err
	}
	if err := set.Parse(args); err != nil {
		if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
			known := []string{"configFile", "configDir", "printConfigItem", "printImportantConfig", "strictConfig", "helpAll"}
			given := unknown.GetSpecifiedName()
			near := config.Nearest(given, append(known, keys...))
			if near != "" && len(given) > 1 {
				return nil, nil, fmt.Errorf("%w, did you mean --%s?", err, config.FlagName(near))
			}
		}
		return nil, nil, fmt.Errorf("%w: see %s --help", err, name)
	}

	// Java's brokers ignore words that are not flags, and old start scripts have them. A file name is different:
	// without its -c the daemon would start with defaults.
	for _, word := range set.Args() {
		if meant := config.Dash(word); meant != "" {
			return nil, nil, fmt.Errorf("%q begins with another dash than -: write %s", word, meant)
		}
		s, err := os.Stat(word)
		if err == nil && !s.IsDir() {
			return nil, nil, fmt.Errorf("%q is not a flag: to read this file write -c %s", word, word)
		}

		text := "is not a flag and is ignored, see --help"
		key, value, ok := strings.Cut(word, "=")
		if ok && slices.Contains(keys, key) {
			text = fmt.Sprintf("is not a flag and is ignored: write --%s=%s", config.FlagName(key), value)
		}
		f.notices = append(f.notices, config.Notice{
			Key:  strconv.Quote(word),
			Text: text,
			From: "command line",
		})
	}
	if set.Changed(nameServers) && !slices.Contains(keys, nameServers) {
		f.notices = append(f.notices, config.Notice{
			Key:  nameServers,
			Text: "has no effect here: a name server asks no other",
			From: config.FromFlag("namesrv-addr"),
		})
	}
	return f, set, f.Read()
}

// spellOut gives a second dash to the flags of several letters that have one, as Apache's programs accept them. So
// pflag never reads -pm as -p -m, nor -namesrv as -n amesrv.
func spellOut(set *pflag.FlagSet, d *Daemon, args []string) ([]string, error) {
	args = slices.Clone(args)
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		arg := args[i]
		if len(arg) < 2 || arg[0] != '-' {
			continue
		}
		name, _, hasValue := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		long := cmp.Or(d.Aliases[name], name)

		var flag *pflag.Flag
		switch {
		case arg[1] == '-' || name == "":
			flag = set.Lookup(name)
		case len(name) == 1:
			flag = set.ShorthandLookup(name)
		case set.Lookup(long) != nil:
			flag = set.Lookup(long)
			args[i] = "--" + long + arg[1+len(name):]
		case gluedValue(set, name):
		case strings.HasPrefix(name, "D") || strings.HasPrefix(name, "X"):
			return nil, fmt.Errorf("-%s is an option of Java: put it into JAVA_OPT_EXT, or see %s --help", name, d.Name)
		default:
			args[i] = "-" + arg // pflag rejects it as one flag
		}
		if flag != nil && flag.NoOptDefVal == "" && !hasValue {
			i++ // its value may begin with a dash
		}
	}
	return args, nil
}

// gluedValue reports whether word is a flag of one letter and its value, as in -cbroker.conf or -n10.0.0.1:9876.
func gluedValue(set *pflag.FlagSet, word string) bool {
	flag := set.ShorthandLookup(word[:1])
	if flag == nil || flag.NoOptDefVal != "" {
		return false
	}
	_, err := os.Stat(word[1:])
	return err == nil || strings.ContainsAny(word, "./:")
}

// Read loads the current content of the file of -c into f.Text, and that of --config-dir into f.Settings.
func (f *Flags) Read() error {
	inDir, err := readDir(f.Dir)
	if err != nil {
		return fmt.Errorf("read --config-dir: %w", err)
	}
	f.Settings = slices.Concat(inDir, f.Settings[f.fromDir:])
	f.fromDir = len(inDir)

	if f.File == "" {
		return nil
	}
	if f.Text, err = os.ReadFile(f.File); err != nil {
		return fmt.Errorf("read -c: %w", err)
	}
	return nil
}

// maxValueBytes bounds a file of --config-dir.
const maxValueBytes = 64 << 10

// readDir returns a setting for each file in dir: the name is the key, and the content without blanks around it is the
// value. It skips names that begin with a dot, under which Kubernetes keeps the versions of a volume.
func readDir(dir string) (all []config.Setting, err error) {
	if dir == "" {
		return nil, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		name := filepath.Join(dir, e.Name())
		info, err := os.Stat(name)
		if err != nil {
			return nil, err
		}
		if !info.Mode().IsRegular() || info.Size() > maxValueBytes {
			return nil, fmt.Errorf("%s is not a file of at most %d bytes: keep only the values of keys there", name, maxValueBytes)
		}
		value, err := config.ReadText(name, config.NoComments)
		if err != nil {
			return nil, err
		}
		all = append(all, config.Setting{Key: e.Name(), Value: strings.TrimSpace(string(value)), From: config.Origin(name)})
	}
	return all, nil
}
