#!/bin/sh
# Runs the tests that call Long, Needs, Sample or Checks of internal/lab/labtest. The arguments are flags of go test.
set -eu
files=$($GO list -f '{{$p := .ImportPath}}{{range .TestGoFiles}}{{$p}}/{{.}} {{end}}{{range .XTestGoFiles}}{{$p}}/{{.}} {{end}}' ./...)
found=$(awk '/^func / {split($2, name, "(")}
	/labtest\.(Long|Needs|Sample|Checks)\(/ {dir = FILENAME; sub("/[^/]*$", "", dir); print "./" dir, name[1]}' $(printf '%s\n' $files | cut -d/ -f2-))

code=0
run() {
	tests=$1
	shift
	RMQ_TESTS=long $GO test "$@" -run "^($(echo "$tests" | cut -d' ' -f2 | sort -u | paste -sd'|' -))\$" \
		$(echo "$tests" | cut -d' ' -f1 | sort -u) || code=1
}

# These measure for a fraction of a second. Beside other tests, a run may get no response in that time.
alone='^\./(bench|internal/bench|cmd/rmqbench|test/hosts|test/plugin)[/ ]'
run "$(echo "$found" | grep -E "$alone")" "$@" -p 1
run "$(echo "$found" | grep -vE "$alone")" "$@"
exit $code
