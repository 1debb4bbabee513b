package server

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/tidwall/jsonc"

	"rmq/cmd/internal/process"
	"rmq/internal/base/config"
	"rmq/internal/broker"
	"rmq/internal/broker/core/conf"
	"rmq/internal/server/daemon"
)

// proxyFlags are the flags of Apache's proxy, and the content of its file rmq-proxy.json. The gRPC port is part of the
// broker here, which is Apache's mode local.
type proxyFlags struct {
	enable  bool // --enable-proxy
	mqproxy bool // the program mqproxy has started this one
	file    string
	mode    string

	keys  map[string]string // of the file
	over  []config.Setting  // override the broker's file: they are about the gRPC port alone, or do so in Apache too
	under []config.Setting  // apply unless the broker's file has the key
}

// proxyAliases are Apache's abbreviations.
var proxyAliases = map[string]string{
	"pc": "proxy-config-path",
	"pm": "proxy-mode",
	"bc": "broker-config-path",
}

// proxyBoot is the line that scripts for Apache's proxy wait for.
const proxyBoot = "rocketmq-proxy startup successfully"

var errNoProxy = errors.New("there is no proxy apart from a broker (mode cluster): " +
	"every broker serves gRPC clients for the whole cluster, at grpcServerPort (8081). " +
	"Point the clients at the brokers; to start a broker here, write -pm local")

// add implements process.Daemon.Flags.
func (p *proxyFlags) add(set *pflag.FlagSet, f *process.Flags) {
	set.BoolVar(&p.enable, "enable-proxy", false, "accepted for Apache's start scripts; the gRPC port is open without it")
	set.StringVar(&p.file, "proxy-config-path", "", "Apache's rmq-proxy.json `file`; also -pc")
	set.StringVar(&p.mode, "proxy-mode", "", "proxy `mode`: only local; also -pm")
	set.StringVar(&f.File, "broker-config-path", "", "property `file` of the broker, as with -c; also -bc")
	set.BoolVar(&p.mqproxy, "mqproxy", false, "")
	set.Lookup("mqproxy").Hidden = true
}

// wanted reports whether the command line asks for the proxy.
func (p *proxyFlags) wanted() bool {
	return p.enable || p.mqproxy || p.file != "" || p.mode != ""
}

// read loads the proxy's file and checks the mode. The file may name the broker's, which read then loads into f.
func (p *proxyFlags) read(f *process.Flags) error {
	if !p.wanted() {
		return nil
	}
	if err := p.readFile(); err != nil {
		return err
	}

	mode := cmp.Or(p.mode, "local")
	if p.mqproxy {
		mode = cmp.Or(p.mode, p.keys["proxyMode"], "cluster")
	}
	switch strings.ToLower(mode) {
	case "local":
	case "cluster":
		return errNoProxy
	default:
		return fmt.Errorf("the mode of the proxy is %q: write -pm local", mode)
	}

	p.over = p.take("grpcServerPort", "grpcServerPort", p.over)
	p.over = p.take("namesrvAddr", "namesrvAddr", p.over)
	// Apache's proxy ignores its certificate in the test mode, which is the default.
	if p.keys["tlsTestModeEnable"] == "false" {
		p.under = p.take("tlsTestModeEnable", "tls.test.mode.enable", p.under)
		p.under = p.take("tlsCertPath", "tls.server.certPath", p.under)
		p.under = p.take("tlsKeyPath", "tls.server.keyPath", p.under)
		p.under = p.take("tlsKeyPassword", "tls.server.keyPassword", p.under)
	}

	f.File = cmp.Or(f.File, p.keys["brokerConfigPath"])
	if f.File == "" && p.mqproxy {
		f.File = defaultFile("broker.conf")
	}
	return f.Read()
}

// defaultFile returns the path at which Apache's proxy looks for a file, or "" if it is not there.
func defaultFile(name string) string {
	home := cmp.Or(os.Getenv("RMQ_PROXY_HOME"), config.Installation())
	file := filepath.Join(home, "conf", name)
	if _, err := os.Stat(file); home == "" || errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return file
}

// readFile fills p.keys with the values that are not empty.
func (p *proxyFlags) readFile() error {
	p.file = cmp.Or(p.file, defaultFile("rmq-proxy.json"))
	if p.file == "" {
		return nil
	}
	text, err := config.ReadText(p.file, config.NoComments)
	if err != nil {
		return fmt.Errorf("read -pc: %w", err)
	}
	var values map[string]json.RawMessage
	if err := json.Unmarshal(jsonc.ToJSON(text), &values); err != nil {
		return fmt.Errorf(`%s is not a JSON object such as {"grpcServerPort": 8081}: %w`, p.file, err)
	}

	p.keys = map[string]string{}
	for key, raw := range values {
		var value string
		if json.Unmarshal(raw, &value) != nil {
			value = string(raw) // a number or a boolean
		}
		if value != "" {
			p.keys[key] = value
		}
	}
	return nil
}

// take moves a key of the file to settings, under the name that the broker has for it.
func (p *proxyFlags) take(name, key string, settings []config.Setting) []config.Setting {
	value, ok := p.keys[name]
	if !ok {
		return settings
	}
	delete(p.keys, name)
	return append(settings, config.Setting{Key: key, Value: value, From: config.Origin(p.file)})
}

// checkGuards returns an error if the file asks for protection that a broker with the configuration c lacks.
func (p *proxyFlags) checkGuards(c *conf.Config) error {
	for _, key := range slices.Sorted(maps.Keys(p.keys)) {
		if !daemon.Demands(&c.TLSConfig, c.Authentication, c.Authorization).Meets(key, p.keys[key]) {
			return fmt.Errorf("%s=%s in %s would protect nothing, since the gRPC port follows the broker's file: there %s",
				key, p.keys[key], p.file, config.GuardKeys)
		}
	}
	return nil
}

// notices has one for each key of the file that has no effect on a broker with the configuration c.
func (p *proxyFlags) notices(c *conf.Config) (all []config.Notice) {
	for _, key := range slices.Sorted(maps.Keys(p.keys)) {
		value := p.keys[key]
		why := "the gRPC port is part of the broker, and follows the broker's keys"
		switch {
		case key == "brokerConfigPath",
			key == "proxyMode" && (p.mqproxy || strings.EqualFold(value, "local")),
			key == "rocketMQClusterName" && value == c.BrokerClusterName:
			continue
		case key == "rocketMQClusterName":
			why = "set brokerClusterName in the broker's file"
		case key == "maxDelayTimeMills":
			why = "set timerMaxDelaySec in the broker's file"
		case key == "remotingListenPort", key == "remotingAccessAddr":
			why = "remoting clients connect to name servers and brokers"
		case strings.HasPrefix(key, "tls"):
			why = "the certificate counts only with tlsTestModeEnable=false; or set tls.server.certPath"
		case slices.Contains(conf.KeyNames(), key):
			why = "set it in the broker's file"
		}
		all = append(all, config.Notice{
			Key:  key,
			Text: "has no effect here: " + why,
			From: config.Origin(p.file),
		})
	}
	return all
}

// reportTakenPort tells an operator who has asked for the gRPC port that another process has it. The broker runs all
// the same, as in earlier releases.
func reportTakenPort(r *process.Running, b *broker.Broker, port int, log *daemon.Log) {
	text := fmt.Sprintf("gRPC clients are NOT served: another process has the port %d; "+
		"set grpcServerPort to a free one, or to 0, and start again", port)
	reportClosedPort(r, b, log, text)
}

// reportClosedPort puts text into the log, the lines at the start, and the conditions of b.
func reportClosedPort(r *process.Running, b *broker.Broker, log *daemon.Log, text string) {
	log.Error(text)
	r.Ports += "\n" + text
	b.NoteClosedPort(text)
}
