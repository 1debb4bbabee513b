package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"rmq/cmd/internal/process"
	"rmq/internal/broker/core/conf"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/script"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){
		"mqbroker":   main,
		"mqshutdown": func() { os.Exit(process.Shutdown(os.Args[1:], os.Stdout, os.Stderr)) },
	})
}

// The command does what its help says: exit codes, what stands on stdout and on stderr, what is left in
// files. Scripts are in testdata/script.
func TestScripts(t *testing.T) {
	labtest.Long(t)
	script.Run(t)
}

// Proves that systemd starts a broker again after a crash, and after a start that may succeed later.
func TestUnit(t *testing.T) {
	labtest.Long(t)
	script.Unit(t, "mqbroker", "rmq-broker.service", "--brokerIP1=127.0.0.1")
}

// The files of conf are read without a notice that an operator would have to act upon.
func TestConf(t *testing.T) {
	files, err := filepath.Glob("../../conf/*/*")
	require.NoError(t, err)
	t.Setenv("HOME", t.TempDir())
	require.NoError(t, os.Mkdir(filepath.Join(os.Getenv("HOME"), "rmqstore"), 0o755)) // they have been started before
	for _, name := range append(files, "../../conf/broker.conf") {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		_, notices, err := conf.LoadConfig(conf.LoadOptions{File: name, Text: text, Strict: true, Getenv: func(k string) string {
			return map[string]string{"NAMESRV_ADDR": "127.0.0.1:9876", "HOME": t.TempDir()}[k]
		}})
		require.NoError(t, err, name)
		require.Empty(t, notices, name)
	}
}
