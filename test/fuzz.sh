#!/bin/sh
# fuzz.sh EXECUTIONS REGEXP [CORPUS] runs each fuzz target that matches. Without CORPUS it starts from the seeds.
set -eu
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
failed=
for pkg in $(git grep -l '^func Fuzz' -- '*_test.go' | xargs -n1 dirname | sort -u); do
	targets=$(cat "$pkg"/*_test.go | sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\)(.*/\1/p' | grep -E "${2:-.}") || continue
	$GO test -c -fuzz . -o "$tmp/fuzz.test" "./$pkg"
	for target in $targets; do
		# By default minimising takes up to a minute for each new input, and a slow target would do nothing else.
		(cd "$pkg" && "$tmp/fuzz.test" -test.run '^$' -test.fuzz "^$target\$" -test.fuzztime "$1x" -test.fuzzminimizetime 20x \
			-test.fuzzcachedir "${3:-$tmp/corpus}/$pkg") >"$tmp/log" 2>&1 || { cat "$tmp/log"; failed="$failed $target"; }
		executions=$(sed -n 's/.*execs: \([0-9]*\).*/\1/p' "$tmp/log" | tail -1)
		printf '%10d executions  %s  ./%s\n' "${executions:-0}" "$target" "$pkg"
	done
done
[ -z "$failed" ] || { echo "fuzz: failed:$failed"; exit 1; }
