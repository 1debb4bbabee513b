#!/bin/sh
# Creates the user of the systemd units. DPKG_ROOT is set for an installation into another root.
if command -v systemd-sysusers >/dev/null; then
	# The dynamic user of earlier units, if they run, must not count as that user.
	SYSTEMD_NSS_DYNAMIC_BYPASS=1 systemd-sysusers ${DPKG_ROOT:+--root="$DPKG_ROOT"} rmq.conf || echo "rmq: create the user rmq before you start its units" >&2
fi
if [ -z "${DPKG_ROOT:-}" ] && [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
