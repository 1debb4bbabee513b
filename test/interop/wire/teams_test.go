//go:build interop

package wire

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that with the set-up of SECURITY.md, typed as it is printed, Java applications of two teams can do all their own work
// and none of the other's. Only the servers are started here, on other ports.
func TestTwoTeams(t *testing.T) {
	beside(t)
	page, err := os.ReadFile("../../../docs/SECURITY.md")
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), 2)
	files, _, found := strings.Cut(blocks[0][1], "mqnamesrv -c")
	require.True(t, found)

	for _, l := range []line{client54, client49} {
		if short() && l == client49 {
			continue
		}
		t.Run(string(l), func(t *testing.T) {
			dir := t.TempDir()
			env := append(os.Environ(), "PATH="+filepath.Dir(bin(t, "mqadmin"))+":"+os.Getenv("PATH"))
			shell := func(commands string) string {
				cmd := exec.CommandContext(t.Context(), "sh", "-ec", commands)
				cmd.Dir, cmd.Env = dir, env
				out, err := cmd.CombinedOutput()
				require.NoError(t, err, "%s", out)
				return strings.TrimSpace(string(out))
			}
			shell(files)
			ns := ourNamesrv(t, shell("cat node.conf"))
			ourBroker(t, ns.addr, t.TempDir(), shell("grep -v namesrvAddr broker.conf"))
			env = append(env, "NAMESRV_ADDR="+ns.addr)
			shell("for i in $(seq 300); do mqadmin topicRoute --tls -t TBW102 && break; sleep 0.1; done")
			shell(blocks[1][1])

			trust := write(t, "tls.properties", "tls.test.mode.enable=false", "tls.client.authServer=true", "tls.client.trustCertPath="+dir+"/ca.pem")
			props := []string{"-Dtls.enable=true", "-Dtls.config.file=" + trust, "-Drocketmq.client.logUseSlf4j=true"}
			passwords := strings.Fields(shell("sed -n 's/secretKey: //p' shop.yml billing.yml"))
			out, err := l.java(t, "256m", props, "teams.Main", ns.addr, passwords[0], passwords[1]).CombinedOutput()
			require.NoError(t, err, "%s", out)

			const resend = "mqadmin resendDeadLetters --tls -g shop-web --credentials "
			require.Contains(t, shell("! "+resend+"billing.yml"), "access denied")
			shell(resend + "shop.yml")
		})
	}
}
