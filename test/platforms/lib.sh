# Sourced first by each suite. It runs the suite again in namespaces and control groups of its own, which end with it.
set -euo pipefail

if [ $$ != 1 ]; then
	[ "$(id -u)" = 0 ] || { echo "$0 needs root"; exit 1; }
	work=$(mktemp -d)
	made=()
	clean() {
		for _ in $(seq 20); do
			find "${made[@]}" -depth -type d -delete 2>/dev/null || true
			ls -d "${made[@]}" 2>/dev/null | grep -q . || break
			sleep 0.5
		done
		rm -rf --one-file-system "$work"
	}
	trap clean EXIT
	while IFS=: read -r _ controllers own; do
		mount=/sys/fs/cgroup/${controllers#name=}
		[ -n "$controllers" ] || [ ! -d "$mount/unified" ] || mount=$mount/unified
		group=$mount$own/rmq-suite-$$
		mkdir "$group"
		made+=("$group")
		[ "$controllers" != cpuset ] || cp "$mount$own"/cpuset.{cpus,mems} "$group"
	done </proc/self/cgroup
	(
		for group in "${made[@]}"; do echo $BASHPID >"$group/cgroup.procs"; done
		WORK=$work exec timeout -s KILL 15m unshare --net --mount --pid --ipc --uts --cgroup --kill-child --mount-proc "$0" "$@"
	)
	exit
fi

ip link set lo up
mount -t tmpfs tmpfs /run
umount -R /sys/fs/cgroup
mount -t sysfs sysfs /sys
if [ "$(wc -l </proc/self/cgroup)" = 1 ]; then
	mount -t cgroup2 cgroup2 /sys/fs/cgroup
else
	mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
	while IFS=: read -r _ controllers _; do
		case $controllers in
		"") mount --mkdir -t cgroup2 cgroup2 /sys/fs/cgroup/unified ;;
		name=*) mount --mkdir -t cgroup -o "none,$controllers" cgroup "/sys/fs/cgroup/${controllers#name=}" ;;
		*) mount --mkdir -t cgroup -o "$controllers" cgroup "/sys/fs/cgroup/$controllers" ;;
		esac
	done </proc/self/cgroup
fi
# Only the settings of the network belong to these namespaces.
mount --bind -o ro /proc/sys /proc/sys
mount --bind -o rw /proc/sys/net /proc/sys/net
mount -o remount,bind,rw /proc/sys/net

trap 'echo "FAIL: $0:$LINENO: $BASH_COMMAND"' ERR
step() { echo "== $*"; }
# fails COMMAND... is for a negation, which set -e ignores.
fails() { ! "$@"; }
# soon COMMAND... repeats it for a minute. It shows the output of the last attempt if none succeeds.
soon() {
	local end=$((SECONDS + 60))
	until "$@" >"$WORK/attempt" 2>&1; do
		[ $SECONDS -lt $end ] || { cat "$WORK/attempt"; return 1; }
		sleep 0.3
	done
}
# prints TEXT COMMAND...
prints() { "${@:2}" >"$WORK/printed" && grep -q -- "$1" "$WORK/printed"; }
