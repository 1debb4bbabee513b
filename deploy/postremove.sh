#!/bin/sh
# Makes systemd forget the units of this package. It also runs at a downgrade, after the older units are unpacked.
if [ -z "${DPKG_ROOT:-}" ] && [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
