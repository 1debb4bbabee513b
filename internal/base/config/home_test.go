package config

import (
	"os/user"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInstallation(t *testing.T) {
	for program, want := range map[string]string{
		"/opt/rmq/bin/programs/mqadmin": "/opt/rmq",
		"/opt/rmq/bin/rmqbench":         "/opt/rmq",
		"/usr/libexec/rmq/mqadmin":      "/usr",
		"/tmp/mqadmin":                  "",
		"":                              "",
	} {
		require.Equal(t, filepath.FromSlash(want), installationOf(filepath.FromSlash(program)), program)
	}
	t.Setenv("ROCKETMQ_HOME", "/srv")
	require.Equal(t, "/srv", Installation())
}

func TestUserHomeWithoutVariable(t *testing.T) {
	account, err := user.Current()
	require.NoError(t, err)
	t.Setenv("HOME", "")
	require.Equal(t, account.HomeDir, UserHome())
}
