package hosts

import (
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strings"
)

// Host is a machine as the user names it.
type Host struct {
	Name    string // "local", "k8s:POD", "k8s:NAMESPACE/POD", or a destination of ssh
	Address string // at which the other hosts reach it; "": the agent finds one
}

// Local names this machine.
const Local = "local"

const podPrefix = "k8s:"

// No name can be taken for an option, or mean anything to the shell that runs a ProxyCommand of ssh.
var (
	sshName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.@:/-]*$`)
	podName = regexp.MustCompile(`^([a-z0-9][a-z0-9-]*/)?[a-z0-9][a-z0-9.-]*$`)
)

// Parse reads NAME or NAME=ADDRESS.
func Parse(text string) (Host, error) {
	name, address, given := strings.Cut(text, "=")
	pod, isPod := strings.CutPrefix(name, podPrefix)
	if isPod && !podName.MatchString(pod) || !sshName.MatchString(name) {
		return Host{}, fmt.Errorf("%q is no host: use HOST or USER@HOST for ssh, k8s:NAMESPACE/POD, or %s", text, Local)
	}
	if ip, err := netip.ParseAddr(address); given && (err != nil || !ip.Is4() || ip.IsUnspecified()) {
		return Host{}, fmt.Errorf("%q: after = comes the IPv4 address at which the other hosts reach %s", text, name)
	}
	return Host{name, address}, nil
}

// overSSH reports whether ssh reaches the host.
func (h Host) overSSH() bool { return h.Name != Local && !strings.HasPrefix(h.Name, podPrefix) }

// installed returns the command that starts the rmqbench which the host has itself.
func (h Host) installed() ([]string, error) {
	if h.overSSH() {
		return h.shell("exec rmqbench agent"), nil
	}
	if h.Name == Local {
		self, err := os.Executable()
		return []string{self, "agent"}, err
	}
	args := []string{"kubectl", "exec", "--stdin"}
	pod := strings.TrimPrefix(h.Name, podPrefix)
	if namespace, name, ok := strings.Cut(pod, "/"); ok {
		args = append(args, "--namespace", namespace)
		pod = name
	}
	return append(args, pod, "--", "rmqbench", "agent"), nil
}

// shell returns the command that runs a script on the host. A script has no text of the user's, and no single quote.
func (h Host) shell(script string) []string {
	return []string{"ssh", "-T", "-o", "BatchMode=yes", "-o", "ConnectTimeout=15", "--", h.Name, "sh -c '" + script + "'"}
}

// cached sets $d to the directory of the copy with a checksum.
func cached(sum string) string { return `d="${XDG_CACHE_HOME:-$HOME/.cache}/rmqbench/` + sum + `"; ` }

// startScript starts the copy of rmqbench, or prints the platform of a host that has none.
func startScript(sum string) string {
	return cached(sum) + `test -x "$d/rmqbench" && touch "$d" && exec "$d/rmqbench" agent; echo; echo "` + saysMissing + `$(uname -sm)"`
}

// copyScript stores its input as the copy of rmqbench, unless the input is cut short.
func copyScript(sum string, size int) string {
	return cached(sum) + fmt.Sprintf(`t="$d/part.$$"; mkdir -p "$d" && cat >"$t" && test $(wc -c <"$t") -eq %d && `, size) +
		`chmod +x "$t" && mv "$t" "$d/rmqbench" || { rm -f "$t"; exit 1; }`
}

// platformOf turns the output of uname -sm into GOOS/GOARCH.
func platformOf(uname string) string {
	return strings.NewReplacer(" x86_64", "/amd64", " aarch64", "/arm64", " ", "/").Replace(strings.ToLower(uname))
}
