// Command rmqbench drives the engine on this machine's disk and reports the results.
//
//	rmqbench run      measure a matrix of cells (the default when the first argument is a flag)
//	rmqbench sweep    measure a named series of points, and print its tables
//	rmqbench failover how long clients go without when a node fails
//	rmqbench probe    what this machine can do at most
//	rmqbench compare  set two runs against each other
//	rmqbench report   show a run again: on the terminal, as Markdown, HTML or JSON
//
// Numbers go to stdout, progress and complaints to stderr. Exit codes: 0 done; 1 something went
// wrong, or messages were lost, or a comparison found B slower; 2 bad input, nothing was done;
// 3 a comparison is inconclusive; 130 interrupted, the measurements so far are kept.
package main

import "os"

func main() {
	os.Exit(realMain(os.Args[1:], os.Stdout, os.Stderr))
}
