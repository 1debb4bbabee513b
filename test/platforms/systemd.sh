#!/bin/bash
# Installs the .deb of dist/ in a container that boots this machine's systemd.
. "$(dirname "$0")/lib.sh"

root=$WORK/root
mkdir -p "$root"/{etc,root,usr,var/lib/dpkg} "$WORK"/{changed,overlay}
chmod 755 "$root"
mount -t overlay overlay -o "lowerdir=/usr,upperdir=$WORK/changed,workdir=$WORK/overlay" "$root/usr"
for dir in bin lib lib64 sbin; do ln -s "usr/$dir" "$root/$dir"; done
grep -E '^(root|nobody):' /etc/passwd >"$root/etc/passwd"
grep -E '^(root|nogroup):' /etc/group >"$root/etc/group"
cp /etc/os-release "$root/etc"
systemd-id128 new >"$root/etc/machine-id"
cp dist/rmq_*"$(dpkg --print-architecture)".deb "$root/rmq.deb"

systemd-nspawn --quiet --boot --directory="$root" --private-network --register=no --keep-unit --console=pipe \
	--link-journal=no --resolv-conf=off --timezone=off systemd.unit=basic.target </dev/null >"$WORK/console" 2>&1 &
nspawn=$!
soon pgrep -x -P $nspawn systemd
init=$(pgrep -x -P $nspawn systemd)
guest() { nsenter --all --target "$init" env -i HOME=/root PATH=/usr/sbin:/usr/bin NAMESRV_ADDR=127.0.0.1:9876 "$@"; }
trap '[ $? = 0 ] || guest journalctl --no-pager -n 40' EXIT
soon guest systemctl is-active basic.target
conf=$root/etc/rmq/broker.conf
serves() { guest mqadmin getBrokerConfig -b 127.0.0.1:10911 >/dev/null; }

step "a start returns once the broker serves"
guest dpkg -i /rmq.deb
echo mappedFileSizeCommitLog=16M >>"$conf"
cp "$conf" "$WORK/good"
guest systemctl enable --now rmq-namesrv rmq-broker
serves
soon guest mqadmin updateTopic -c DefaultCluster -t Demo
soon guest mqadmin sendMessage -t Demo -p hello

step "a reload right after a restart"
for _ in 1 2 3 4 5; do
	guest sh -ec 'systemctl restart rmq-broker; systemctl reload rmq-broker'
	serves
done

step "it returns after a kill"
guest systemctl kill --signal=KILL rmq-broker
soon prints hello guest mqadmin consumeMessage -t Demo

step "the tools find the units"
soon prints 'broker .*: ready' guest mqadmin ready
prints 'broker .*: ready' guest setpriv --reuid=65534 --regid=65534 --clear-groups env HOME=/nonexistent mqadmin ready
guest mqshutdown broker
soon fails guest systemctl is-active rmq-broker
guest systemctl start rmq-broker
guest mqshutdown broker -c /etc/rmq/broker.conf
soon fails guest systemctl is-active rmq-broker

step "a bad configuration fails the start"
echo flushDiskType=SOMETIMES >>"$conf"
fails guest systemctl restart rmq-broker
prints failed guest systemctl show -P ActiveState rmq-broker

step "a start waits for no other node"
guest systemctl stop rmq-namesrv
while read -r name keys; do
	{ cat "$WORK/good"; echo "storePathRootDir=/var/lib/rmq/broker/$name"; tr ' ' '\n' <<<"$keys"; } >"$conf"
	guest timeout 20 systemctl start rmq-broker
	fails guest mqadmin ready >/dev/null
	guest systemctl stop rmq-broker
done <<'NODES'
slave brokerId=1 brokerRole=SLAVE
failover enableControllerMode=true
raft enableDLegerCommitLog=true dLegerGroup=g dLegerSelfId=n0 dLegerPeers=n0-127.0.0.1:40911;n1-127.0.0.1:40912;n2-127.0.0.1:40913
NODES

step "an upgrade leaves the units running, and a removal stops them"
cp "$WORK/good" "$conf"
guest systemctl start rmq-namesrv rmq-broker
guest dpkg -i /rmq.deb
serves
guest dpkg -r rmq
fails pgrep -x mqbroker
fails pgrep -x mqnamesrv
[ -d "$root/var/lib/rmq/broker/store/commitlog" ]
echo ok
