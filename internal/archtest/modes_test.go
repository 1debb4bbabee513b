package archtest

import (
	"os"
	"path"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// testsMode matches code that compares the name of a replication mode, or reads the key that selects raft.
var testsMode = regexp.MustCompile(`(?m)^.*([rR]epl [!=]= "\w+"|switch [\w.]*[rR]epl \{|\.DLeger\b).*$`)

// Proves that programs take the properties of a replication mode from the registry. A comparison of names would treat
// a mode that it does not list as a single node.
func TestModesComeFromRegistry(t *testing.T) {
	require.Regexp(t, testsMode, `if c.Repl == "raft" {`)
	for _, name := range programs(t) {
		if name == "internal/broker/core/conf/config_replication.go" { // it turns keys into a mode
			continue
		}
		text, err := os.ReadFile(path.Join(root, name))
		require.NoError(t, err)
		for _, line := range linesWith(text, testsMode, "epl ", "DLeger") {
			t.Errorf("%s: %s: ask package modes", name, line)
		}
	}
}
