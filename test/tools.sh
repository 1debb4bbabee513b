#!/bin/sh
# Installs the Debian packages whose programs the tests need and this machine lacks. With "all", also those of release-check.
set -eu
wanted="chromium:chromium mkfs.ext4:e2fsprogs /usr/sbin/sshd:openssh-server ssh:openssh-client ip:iproute2 gcc:gcc
	npm:npm pip3:python3-pip rsvg-convert:librsvg2-bin"
[ "${1:-}" != all ] || wanted="$wanted mkfs.xfs:xfsprogs mkfs.btrfs:btrfs-progs cargo:cargo
	systemd-nspawn:systemd-container iptables:iptables runc:runc qemu-aarch64:qemu-user curl:curl
	wine:wine wine:wine64 x86_64-w64-mingw32-ld:binutils-mingw-w64-x86-64"

# Debian's JDK is too old, and its Maven would install that.
if ! javac --release 25 -version >/dev/null 2>&1 || ! command -v mvn >/dev/null; then
	echo "make tools: first install JDK 25 and Maven 3.10, and put them on PATH"
	exit 1
fi
command -v micromamba >/dev/null || echo "make tools: also install micromamba, which fetches SeaweedFS and Kubernetes"
missing=
for pair in $wanted; do
	command -v "${pair%:*}" >/dev/null || missing="$missing ${pair#*:}"
done
[ -n "$missing" ] || exit 0
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
	echo "make tools: it needs root and apt-get; or install these yourself:$missing"
	exit 1
fi

# The tests start their own sshd, so the machine gets no such service.
[ -x /usr/sbin/sshd ] || { mkdir -p /etc/ssh && touch /etc/ssh/sshd_not_to_be_run; }
echo "make tools: installing$missing"
apt-get update -qq
apt-get install -y -qq --no-install-recommends $missing >/dev/null
