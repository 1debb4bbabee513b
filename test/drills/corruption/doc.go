// Package corruption is the corruption sweep: it damages each kind of file of the real programs, and judges from
// outside what they serve afterwards. `make corruption` runs it.
//
//	sweep_test.go   which cells run, and where their results go
//	cell_test.go    the cells, and the damage of each
//	lane_test.go    a cluster that runs one cell after the other, from copies of its stores
//	stock_test.go   what clients store
//	judge_test.go   what must be served, and what may be lost
package corruption
