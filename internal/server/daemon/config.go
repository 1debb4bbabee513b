package daemon

import (
	"net"
	"net/netip"
	"strings"

	"rmq/internal/base/config"
)

// Config has the keys that all daemons share. Embed it in the daemon's own Config, begin with
// [DefaultConfig] and call [Config.Review].
type Config struct {
	LogFile     string      `prop:"logFile"` // "": standard output
	LogLevel    string      `prop:"logLevel,live,oneof=DEBUG|INFO|WARN|ERROR"`
	LogFormat   string      `prop:"logFormat,oneof=text|json"`
	LogMaxSize  config.Size `prop:"logMaxSize,min=4096"`      // at this size the file is renamed and a new one begins
	LogMaxFiles int         `prop:"logMaxFiles,min=1,max=99"` // renamed files to keep: logFile.1 is the newest
	HTTPPort    int         `prop:"httpPort,max=65535"`       // console, metrics, health, profiles; 0: none
	HTTPAddress string      `prop:"httpAddress"`              // "": all addresses
	Passwords   string      `prop:"consolePasswordFile"`      // lines name:password, of the console's operators

	// Limits against careless clients. MaxRequests applies to each user, or to each address if there are no users.
	MaxFrameBytes config.Size `prop:"frameMaxLength,min=65536,max=16M"`
	MaxConns      int         `prop:"maxConnectionsPerAddress,live"` // 0: no limit
	MaxRequests   int         `prop:"maxRequestsPerSecond,live"`     // 0: no limit

	TLSConfig

	AnyHTTPPort bool // HTTPPort is the usual one: another serves as well
}

// DefaultConfig has the value of every key that is not set.
func DefaultConfig() Config {
	return Config{
		LogLevel:      "INFO",
		LogFormat:     "text",
		LogMaxSize:    64 << 20,
		LogMaxFiles:   10,
		MaxFrameBytes: 16 << 20,
		MaxConns:      20_000,
		MaxRequests:   2_000_000,
		TLSConfig:     defaultTLS(),
	}
}

// Review checks the rules that the tags cannot express.
func (c *Config) Review(r *config.Review) {
	if !IsAddress(c.HTTPAddress) {
		r.Refuse("httpAddress", "use one address without a port")
	}
	c.review(r)
}

// httpPortAfter is the distance from the listen port up to the HTTP port. Brokers of one host are 4, 5, 10 or more
// ports apart, and each takes the ports at -2, 0 and 1.
const httpPortAfter = 7

// CompleteHTTP chooses where HTTP is served if no key sets that: on loopback, near the port that clients use.
func (c *Config) CompleteHTTP(r *config.Review, listenPort int, bindAddress string) {
	usual := listenPort + httpPortAfter
	if usual > 65535 {
		usual = listenPort - httpPortAfter
	}
	if !r.Set("httpPort") {
		c.HTTPPort = usual
		if !r.Set("httpAddress") {
			c.HTTPAddress = loopbackOr(bindAddress, "127.0.0.1")
		}
	}
	c.AnyHTTPPort = c.HTTPPort == usual
}

func loopbackOr(address, other string) string {
	if at, err := netip.ParseAddr(address); err == nil && at.IsLoopback() {
		return address
	}
	return other
}

// IsAddress reports whether a process may listen on s: an address or a host name without a port, or ""
// for all addresses.
func IsAddress(s string) bool {
	_, _, err := net.SplitHostPort(s)
	return err != nil && !strings.ContainsAny(s, " /;")
}
