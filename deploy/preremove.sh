#!/bin/sh
# Stops the units when the package is removed: dpkg then passes "remove", and rpm 0. An upgrade leaves them running.
case ${1:-} in remove | 0) ;; *) exit 0 ;; esac
if [ -z "${DPKG_ROOT:-}" ] && [ -d /run/systemd/system ]; then
	systemctl disable --now rmq-broker.service rmq-namesrv.service || echo "rmq: stop its units yourself" >&2
fi
