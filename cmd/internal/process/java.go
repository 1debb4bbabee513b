package process

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/base/config"
)

// javaVariables are the variables in which Apache's start scripts take options for Java. Later ones override.
var javaVariables = []string{"JAVA_OPT", "JAVA_OPT_EXT"}

// javaKeys are the system properties whose key has another name. Those of TLS have the same.
var javaKeys = map[string]string{
	"rocketmq.namesrv.addr": nameServers,
	"rocketmq.home.dir":     "rocketmqHome",
	"rocketmq.zone":         "zoneName",
	"tls.enable":            "useTLS",
	"rocketmq.broker.diskSpaceWarningLevelRatio":  "diskSpaceWarningLevelRatio",
	"rocketmq.broker.diskSpaceCleanForciblyRatio": "diskSpaceCleanForciblyRatio",
}

// readJava takes the system properties that mean something to a daemon with these keys, and notes the other options.
func (f *Flags) readJava(keys []string) {
	for _, variable := range javaVariables {
		from := config.FromEnv(variable)
		note := func(option, text string) {
			f.notices = append(f.notices, config.Notice{Key: option, Text: text, From: from})
		}

		var ignored []string
		// Compose files often leave quotes in the value.
		for option := range strings.FieldsSeq(strings.Trim(os.Getenv(variable), `"'`)) {
			// A notice never has the value, which may be a password.
			option, value, _ := strings.Cut(option, "=")
			property, isProperty := strings.CutPrefix(option, "-D")
			key := javaKeys[property]
			if key == "" && strings.HasPrefix(property, "tls.") {
				key = property
			}
			// Apache's TLS guide has this name. Earlier releases ignored it, so it must never lower the mode.
			if property == "org.apache.rocketmq.remoting.ssl.mode" && strings.EqualFold(value, "enforcing") {
				key = "tls.server.mode"
			}

			switch {
			case option == "-Duser.home":
				f.userHome = &config.Setting{Key: option, Value: value, From: from}
			case isProperty && slices.Contains(keys, key):
				f.Java = append(f.Java, config.Setting{Key: key, Value: javaValue(key, value), From: from})
			case isProperty && slices.Contains(keys, property):
				note(option, fmt.Sprintf("has no effect, as with Apache: write --%s=VALUE", config.FlagName(property)))
			case strings.HasPrefix(option, "-Xmx") && slices.Contains(keys, "memoryLimit"):
				note(option, "has no effect here: memoryLimit or the container limits the memory")
			default:
				ignored = append(ignored, option)
			}
		}
		if len(ignored) > 0 {
			note(strings.Join(ignored, " "), "no effect here: this is not a Java program")
		}
	}
}

// javaValue returns the value of a system property as its key has it. A ratio of 0.95 is 95 there.
func javaValue(key, value string) string {
	ratio, err := strconv.ParseFloat(value, 64)
	if err != nil || ratio > 1 || !strings.HasSuffix(key, "Ratio") {
		return value
	}
	return strconv.Itoa(int(math.Round(ratio * 100)))
}

// Getenv is os.Getenv, except that -Duser.home replaces HOME. data is the directory below the home that has the
// daemon's data by default, and key is the setting that moves it.
//
// Earlier releases ignored the option. If they have left data below HOME, that stays in use, with a notice: otherwise
// an upgrade would start without the messages.
func (f *Flags) Getenv(data, key string) (func(name string) string, []config.Notice) {
	if f.userHome == nil || f.userHome.Value == "" {
		return withHome(dataHome(data)), nil
	}
	home := f.userHome.Value
	wanted := filepath.Join(home, data)
	earlier := filepath.Join(dataHome(data), data)

	var notices []config.Notice
	if entries, _ := os.ReadDir(earlier); len(entries) > 0 && earlier != wanted {
		used, unused := wanted, earlier
		if _, err := os.Stat(wanted); err != nil {
			used, unused = earlier, wanted
			home = dataHome(data)
		}
		notices = append(notices, config.Notice{
			Key:  f.userHome.Key,
			Text: fmt.Sprintf("there is data below HOME; the default is %s, not %s: set %s to choose", used, unused, key),
			From: f.userHome.From,
		})
	}
	return withHome(home), notices
}

// dataHome returns the user's home. Without HOME, a name server of 1.0 has left its data in the working directory, where it stays.
func dataHome(data string) string {
	if _, err := os.UserHomeDir(); err != nil && data == "namesrv" {
		if entries, _ := os.ReadDir(data); len(entries) > 0 {
			return ""
		}
	}
	return config.UserHome()
}

// withHome returns os.Getenv with home as the value of HOME.
func withHome(home string) func(name string) string {
	return func(name string) string {
		if name == "HOME" {
			return filepath.ToSlash(home)
		}
		return os.Getenv(name)
	}
}
