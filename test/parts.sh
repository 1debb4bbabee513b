#!/bin/sh
# parts.sh DIR TARGET... makes each target, also after a failure, and lists their times.
# Unless DIR is "", it records there which have passed, and leaves those out the next time.
# At a low priority, the targets in AHEAD run beside the first, and those in BETWEEN beside all others.
# No suite begins after SUITES_UNTIL, in seconds since 1970; the list names those that were left out.
set -u
passed=$1
shift
summary=
code=0
ahead=${AHEAD:-}
between=${BETWEEN:-}
unset AHEAD BETWEEN
log=$(mktemp)
trap 'rm -f "$log"' EXIT
lane=
# next_lane TARGETS waits for the targets that run beside the parts, prints their output, and starts these.
next_lane() {
	if [ -n "$lane" ]; then
		wait "$lane" || code=1
		cat "$log"
		lane=
	fi
	if [ -n "$1" ]; then
		nice -n 15 "$0" "$passed" $1 >"$log" 2>&1 &
		lane=$!
	fi
}

next_lane "$ahead"
for part; do
	began=$(date +%s)
	if [ -n "$passed" ] && [ -e "$passed/$part" ]; then
		outcome="passed earlier"
	elif [ "${part#suite-}" != "$part" ] && [ "$began" -ge "${SUITES_UNTIL:-$((began + 1))}" ]; then
		outcome="NOT RUN: no time left"
	elif make --no-print-directory "$part"; then
		outcome=passed
		[ -z "$passed" ] || { mkdir -p "$passed" && touch "$passed/$part"; }
	else
		outcome=FAILED
		code=1
	fi
	line=$(printf '%-22s %5d s  %s' "$part" $(($(date +%s) - began)) "$outcome")
	echo "$line"
	summary="$summary
$line"
	[ "$part" != "$1" ] || next_lane "$between"
done
next_lane ""
echo "$summary"
exit $code
