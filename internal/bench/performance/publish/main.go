// Command publish is the last step of make report: publish SOURCE PAGE [README].
package main

import (
	"fmt"
	"os"

	"rmq/internal/bench/performance"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: publish SOURCE PAGE [README]")
		os.Exit(2)
	}
	args := append(os.Args[1:], "")
	if err := performance.Publish(args[0], args[1], args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "make report:", err)
		os.Exit(1)
	}
}
