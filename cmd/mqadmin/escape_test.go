package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a value can neither add a row nor reach the terminal as a command, and that other text stays as it is.
func TestValuesStayText(t *testing.T) {
	const id = "订单\x1b[31m\n\u009b"
	const shown = `订单\x1b[31m\n\u009b`
	var p page
	p.grid([][]string{{id, "x"}})
	p.result(newReport(nil, "%s\n%v %*d", id, []string{id}, 2, 7))
	p.line("%s", multiline("a\n\tb\x1b"))
	require.Equal(t, shown+"  x\n"+shown+"\n["+shown+"]  7\na\n\tb\\x1b\n", p.String())
}
