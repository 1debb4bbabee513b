#!/bin/sh
# parts.sh DIR TARGET... makes each target, also after a failure, and lists their times.
# Unless DIR is "", it records there which have passed, and leaves those out the next time.
set -u
passed=$1
shift
summary=
code=0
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
done
echo "$summary"
exit $code
