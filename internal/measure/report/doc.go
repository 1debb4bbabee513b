// Package report shows runs and comparisons: on a terminal, in Markdown, as JSON and as one HTML
// file that fetches nothing. It reads the files of a run and nothing else, and the same files give
// the same bytes.
//
// Every report builds a page of rmq/internal/measure/page.
// The answer comes first. A number carries its unit and its spread. A broken result is marked as broken and
// takes no part in a comparison.
//
// Charts are SVG written by this package (docs/reference/adr/0001-svg-charts.md). Every colour in them is a
// CSS class, so one file serves light, dark and paper.
//
// # Files
//
//	width                         line breaks for a terminal
//	report run                    a run prepared for reports; the order of its page
//	subject verdicts ratio        its first lines; its verdicts; the words and the chart of any verdict
//	grid choices systems screen   its answer: the matrix, the best choices, tables of systems, a single cell
//	tried steady hosts            the search for settings and its referees; drift over time; the machines
//	durability* faultsum          speed beside loss and outage; the trials of a cell
//	bill figure                   what messages cost; one metric over one factor
//	breakdown                     where the time went, and the causes of the slowest messages
//	marks                         the floor; footnotes on a fall of throughput, on steal time, on a figure near the floor
//	faults                        outage and loss
//	objective                     the highest rates that keep a latency
//	traffic                       ramps, bursts and traces over time; the speed at which a trace fits
//	neighbour                     a modest producer beside a bulk job
//	repeat                        the command that repeats a run
//	logs kernel                   the columns of embedded logs; settings of the kernel
//	loadcurve curvechart          latency over load: its points; its charts
//	contenders ranking            which modes and systems are compared, by which figure, and what a win needs
//	sentences figures groups      its words and numbers; grouping in the order of the matrix
//	tables cellpage               its details; the part of each cell
//	compare faults powercut       the pages of other commands
//	publish summary picture       the comparison of systems for the documentation
//	matrix overview               a run of rmq alone for it; rmq against all rivals
//	section                       generated sections of a page
//	plot nines lines              the chart of lines; that of percentiles; throughput over a factor
//	strips chartrows              the chart of rounds; its rows
//	charts                        the panels of a round, second by second
//	axis svg colours              their scales, shapes and colours
//	export csv omb                formats of other tools
package report
