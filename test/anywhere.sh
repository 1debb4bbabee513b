#!/bin/sh
# anywhere.sh ROUNDS ARGUMENT... runs go test on the last commit as the worst machine of a newcomer would: as a plain user,
# without git or a network, on a disk that is 95 % full, beside a busy loop and a broker on the default ports.
set -eu
if [ $$ != 1 ]; then
	[ "$(id -u)" = 0 ] || { echo "anywhere: it needs root, for its disk and its user"; exit 1; }
	go mod download
	# The namespaces end every process and mount with this script.
	exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$@"
fi
rounds=$1
shift
ip link set lo up
user=65534
work=$PWD/bin/anywhere
mkdir -p "$work/cache"

truncate -s 40G "$work/image"
mkfs.ext4 -q -F -m 0 -E lazy_journal_init=1 "$work/image"
mount -o loop,noinit_itable "$work/image" /srv
rm "$work/image"
mkdir /srv/go /srv/modules /srv/cache /srv/rmq /srv/home /srv/tmp /srv/broker
git archive HEAD | tar -x -C /srv/rmq
chown -R $user /srv/rmq /srv/home /srv/tmp
chown $user "$work/cache"
mount --bind -o ro "$(go env GOROOT)" /srv/go
mount --bind -o ro "$(go env GOMODCACHE)" /srv/modules
mount --bind "$work/cache" /srv/cache
mount -t tmpfs tmpfs /srv/broker
mount -t tmpfs tmpfs /dev/shm
fallocate -l "$(df -B1 --output=size,avail /srv | awk 'NR == 2 {printf "%.0f", $2 - $1 / 20}')" /srv/filler
df -h /srv

HOME=/srv/broker bin/mqbroker --with-namesrv --broker-ip1=127.0.0.1 --mapped-file-size-commit-log=16M >/srv/broker/log 2>&1 &
HOME=/srv/broker bin/mqadmin ready --wait 1m
timeout "${rounds}h" sh -c 'while :; do :; done' &

as_user() {
	setpriv --reuid=$user --regid=$user --clear-groups env -i PATH=/srv/go/bin:/usr/bin:/bin HOME=/srv/home TMPDIR=/srv/tmp \
		GOCACHE=/srv/cache GOMODCACHE=/srv/modules GOPROXY=off GOMAXPROCS="${GOMAXPROCS:-}" "$@"
}
traces() {
	find /srv/rmq /srv/home /srv/tmp /dev/shm | sort
	find /tmp /var/tmp -maxdepth 1 -user $user | sort
	pgrep -a -u $user || true
}
cd /srv/rmq
as_user go telemetry off
traces >/srv/broker/before
for round in $(seq "$rounds"); do
	echo "anywhere: round $round of $rounds"
	code=0
	as_user go test -count=1 "$@" || code=1
	traces | diff /srv/broker/before - || { echo "anywhere: the tests have left these behind"; code=1; }
	[ $code = 0 ] || exit 1
done
