#!/bin/sh
# parts.sh DIR TARGET... makes each target, also after a failure, and lists their times.
# Unless DIR is "", it records there which have passed, and leaves those out the next time.
# The targets in BETWEEN run beside all but the first, at a low priority. Their output comes last.
set -u
passed=$1
shift
summary=
code=0
between=${BETWEEN:-}
unset BETWEEN
lane=
for part; do
	began=$(date +%s)
	if [ -n "$passed" ] && [ -e "$passed/$part" ]; then
		outcome="passed earlier"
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
	if [ -n "$between" ] && [ -z "$lane" ]; then
		log=$(mktemp)
		trap 'rm -f "$log"' EXIT
		nice -n 15 "$0" "$passed" $between >"$log" 2>&1 &
		lane=$!
	fi
done
if [ -n "$lane" ]; then
	wait "$lane" || code=1
	cat "$log"
fi
echo "$summary"
exit $code
