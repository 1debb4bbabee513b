package main

import (
	"os"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"rmq/cmd/internal/process"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/script"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){
		"mqnamesrv":  main,
		"mqshutdown": func() { os.Exit(process.Shutdown(os.Args[1:], os.Stdout, os.Stderr)) },
	})
}

// The command does what its help says: exit codes, what stands on stdout and on stderr, what is left in
// files. Scripts are in testdata/script.
func TestScripts(t *testing.T) {
	labtest.Long(t)
	script.Run(t)
}

// Proves that systemd starts a name server again after a crash, and after a start that may succeed later.
func TestUnit(t *testing.T) {
	labtest.Long(t)
	script.Unit(t, "mqnamesrv", "rmq-namesrv.service")
}
