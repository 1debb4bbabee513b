#!/bin/bash
# up.sh [IMAGE.tar ...] starts a cluster of $NODES nodes that has these images, and returns when it is ready.
# The control plane, each node and a host outside the cluster have namespaces of their own, on one network without a way out.
# Their root is an ordinary user of the machine, so the kernel lets them change nothing but what is theirs.
set -euo pipefail
home=${K8S_HOME:?name the directory of install.sh}
state=$home/state
nodes=${NODES:-3}
first_id=1000000 # the user of the machine who is root in the cluster
controllers="cpu cpuacct cpuset memory pids freezer devices blkio"
lan=10.250.0 pods=10.244 services=10.96
export PATH=$home/conda/bin:$home/debian/usr/bin:$home/debian/usr/sbin:/usr/sbin:/usr/bin
export KUBECONFIG=$state/kubeconfig

# await SECONDS COMMAND... repeats the command until it succeeds.
await() {
	local end=$((SECONDS + $1))
	shift
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || { echo "up.sh: gave up waiting for: $*; see $state/log" >&2; return 1; }
		sleep 0.3
	done
}

start() { "$@" >"$state/log/$(hostname)-$1.log" 2>&1 & }

run_plane() {
	start etcd --data-dir "$state/plane/etcd" --logger zap
	start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $lan.1 \
		--service-cluster-ip-range $services.0.0/16 --authorization-mode RBAC \
		--client-ca-file "$state/ca.pem" --tls-cert-file "$state/all.pem" --tls-private-key-file "$state/all.key" \
		--kubelet-client-certificate "$state/all.pem" --kubelet-client-key "$state/all.key" \
		--kubelet-preferred-address-types InternalIP --service-account-issuer https://kubernetes.default.svc \
		--service-account-key-file "$state/all.key" --service-account-signing-key-file "$state/all.key"
	await 300 kubectl get --raw /readyz
	start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
		--root-ca-file "$state/ca.pem" --service-account-private-key-file "$state/all.key" \
		--flex-volume-plugin-dir "$state/plane/flex"
	start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
	# Answers are kept for 30 s, as in most clusters. There is no other DNS server to ask.
	cat >"$state/plane/Corefile" <<-END
		.:53 {
		  kubernetes cluster.local in-addr.arpa {
		    kubeconfig $KUBECONFIG local
		    ttl 30
		  }
		  cache 30
		}
	END
	start coredns -conf "$state/plane/Corefile"
}

run_node() {
	local n=$1 dir=$state/node$1
	mount -t tmpfs tmpfs /sys/fs/cgroup
	for c in $controllers; do mkdir /sys/fs/cgroup/$c && mount -t cgroup -o $c cgroup /sys/fs/cgroup/$c; done
	mkdir -p "$dir"/{lib,log,cni}
	mount --bind "$dir/lib" /var/lib
	mount --bind "$dir/log" /var/log
	mount --make-rshared /
	echo 1 >/proc/sys/net/ipv4/ip_forward
	cat >"$dir/cni/pods.conflist" <<-END
		{"cniVersion":"0.4.0","name":"pods","plugins":[{"type":"ptp",
		 "ipam":{"type":"host-local","subnet":"$pods.$n.0/24","routes":[{"dst":"0.0.0.0/0"}]}}]}
	END
	cat >"$dir/containerd.toml" <<-END
		version = 2
		disabled_plugins = ["io.containerd.internal.v1.opt"]
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "localhost/pause:1"
		restrict_oom_score_adj = true
		disable_apparmor = true
		[plugins."io.containerd.grpc.v1.cri".cni]
		bin_dir = "$(dirname "$(find "$home/conda" -name ptp -type f | head -1)")"
		conf_dir = "$dir/cni"
	END
	cat >"$dir/kubelet.yaml" <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		featureGates: {KubeletInUserNamespace: true}
		authentication: {x509: {clientCAFile: $state/ca.pem}}
		clusterDNS: [$lan.1]
		clusterDomain: cluster.local
		resolvConf: ""
		cgroupDriver: cgroupfs
		cgroupsPerQOS: false
		enforceNodeAllocatable: []
		oomScoreAdj: 0
		maxOpenFiles: $(ulimit -Hn)
		failSwapOn: false
		makeIPTablesUtilChains: false
		volumePluginDir: /var/lib/kubelet/flex
		localStorageCapacityIsolation: false
		imageGCHighThresholdPercent: 100
		evictionHard: {memory.available: 0%, nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0%}
	END
	start containerd --config "$dir/containerd.toml"
	await 120 ctr version
	for image in "$state"/images/*.tar; do ctr -n k8s.io images import "$image"; done
	await 300 kubectl get --raw /readyz
	start kubelet --config "$dir/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip $lan.1$n
	start kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --cluster-cidr $pods.0.0/16 --oom-score-adj 0 \
		--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0s --conntrack-tcp-timeout-close-wait 0s
}

# The first process of a host. All its other processes and its mounts end with it.
if [ "${1:-}" = --host ]; then
	hostname "$2"
	mount -t proc proc /proc
	mount -t sysfs sysfs /sys
	mount -t tmpfs tmpfs /run
	mount --bind /proc/sys /proc/sys
	mount --bind /proc/sys/net /proc/sys/net
	mount -o remount,bind,ro /proc/sys
	mount --bind "$state/resolv.conf" /etc/resolv.conf
	mount --bind "$state/hosts" /etc/hosts
	ip link set lo up
	await 60 test -e "$state/$2/wired"
	case $2 in
	plane) run_plane ;;
	node*) run_node "${2#node}" ;;
	esac
	while :; do sleep 3600; done
fi

[ ! -e "$state" ] || { echo "up.sh: $state is there: run down.sh first" >&2; exit 2; }
[ -d /sys/fs/cgroup/memory ] || { echo "up.sh: this script knows cgroups of version 1 only" >&2; exit 2; }
mkdir -p "$state"/{bin,log,images}
cp "$0" "$state/up.sh"
cp "$home/pause.tar" "$state/images"
for image in "$@"; do cp "$image" "$state/images"; done
cd "$state"
echo "nameserver $lan.1" >resolv.conf
echo "127.0.0.1 localhost" >hosts

# One certificate serves all parts, as server and as administrator.
openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=ca -keyout ca.key -out ca.pem 2>/dev/null
openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /O=system:masters/CN=admin -CA ca.pem -CAkey ca.key \
	-addext basicConstraints=CA:FALSE -addext "subjectAltName=IP:$lan.1,IP:$services.0.1,DNS:kubernetes.default.svc" \
	-keyout all.key -out all.pem 2>/dev/null
cat >kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: local, cluster: {server: "https://$lan.1:6443", certificate-authority: $state/ca.pem}}]
users: [{name: local, user: {client-certificate: $state/all.pem, client-key: $state/all.key}}]
contexts: [{name: local, context: {cluster: local, user: local}}]
current-context: local
END
chmod 600 kubeconfig
hosts="plane outside $(seq -f node%g "$nodes")"
mkdir $hosts
for n in $(seq "$nodes"); do mkdir -p node$n/volume{1..12}; done
chown -R $first_id:$first_id "$state"

# One user namespace for all hosts. This process holds it until they are in it.
unshare --user sleep 600 >/dev/null 2>&1 &
holder=$!
trap 'kill $holder' EXIT
await 10 sh -c "[ \$(readlink /proc/$holder/ns/user) != $(printf %q "$(readlink /proc/self/ns/user)") ]"
echo "0 $first_id 65536" >/proc/$holder/uid_map
echo "0 $first_id 65536" >/proc/$holder/gid_map

# New cgroups below those that this shell is in, so that its limits hold for the cluster too.
for c in $controllers; do
	parent=/sys/fs/cgroup/$c$(awk -F: -v c=$c '$2 == c {print $3}' /proc/self/cgroup)
	top=${parent%/}/k8s-test-$$
	mkdir "$top"
	echo "$top" >>cgroups
	if [ $c = cpuset ]; then
		cat "$parent/cpuset.cpus" >"$top/cpuset.cpus"
		cat "$parent/cpuset.mems" >"$top/cpuset.mems"
		echo 1 >"$top/cgroup.clone_children"
	fi
	for h in $hosts; do mkdir "$top/$h" && chown -R $first_id:$first_id "$top/$h"; done
done

for h in $hosts; do
	(
		while read -r top; do echo $BASHPID >"$top/$h/cgroup.procs"; done <cgroups
		exec setsid unshare --mount --propagation private sh -c 'umount -R /sys/fs/cgroup && exec "$@"' - \
			nsenter --user=/proc/$holder/ns/user env -i PATH="$PATH" K8S_HOME="$home" HOME="$state/$h" \
			unshare --net --mount --pid --ipc --uts --cgroup --fork --kill-child bash "$state/up.sh" --host "$h"
	) </dev/null >"log/$h.log" 2>&1 &
	await 30 pgrep -P $! -f "^bash $state/up.sh --host $h"
	pgrep -P $! >"$h/pid"
done

# bin/on HOST COMMAND... runs a program of this machine in the network of a host.
cat >bin/on <<END
#!/bin/sh
host=\$1
shift
exec nsenter --net --target "\$(cat $state/\$host/pid)" "\$@"
END
for tool in kubectl helm; do
	printf '#!/bin/sh\nKUBECONFIG=%s HOME=%s exec %s plane %s "$@"\n' "$KUBECONFIG" "$state" "$state/bin/on" "$home/conda/bin/$tool" >bin/$tool
done
chmod +x bin/*

bin/on plane ip link add lan type bridge
bin/on plane ip addr add $lan.1/24 dev lan
bin/on plane ip link set lan up
for h in $hosts; do
	case $h in
	plane) continue ;;
	outside) address=$lan.99 ;;
	*) address=$lan.1${h#node} ;;
	esac
	bin/on plane ip link add "$h" type veth peer name eth0 netns "$(cat "$h/pid")"
	bin/on plane ip link set "$h" master lan up
	bin/on "$h" ip addr add $address/24 dev eth0
	bin/on "$h" ip link set eth0 up
done
# The outside host reaches the nodes, and neither pods nor the addresses of services.
for n in $(seq "$nodes"); do
	bin/on node$n ip route add $services.0.0/16 via $lan.1
	for h in $hosts; do
		[ "$h" = outside ] || [ "$h" = node$n ] || bin/on "$h" ip route add $pods.$n.0/24 via $lan.1$n
	done
done
for h in $hosts; do touch "$h/wired"; done

await 300 bin/kubectl get --raw /readyz
{
	cat <<-END
		{"apiVersion":"storage.k8s.io/v1","kind":"StorageClass","provisioner":"kubernetes.io/no-provisioner","volumeBindingMode":"WaitForFirstConsumer",
		 "metadata":{"name":"local","annotations":{"storageclass.kubernetes.io/is-default-class":"true"}}}
	END
	for n in $(seq "$nodes"); do for v in {1..12}; do
		cat <<-END
			{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":"node$n-$v"},"spec":{"storageClassName":"local",
			 "capacity":{"storage":"1Ti"},"accessModes":["ReadWriteOnce"],"local":{"path":"$state/node$n/volume$v"},
			 "nodeAffinity":{"required":{"nodeSelectorTerms":[{"matchExpressions":[{"key":"kubernetes.io/hostname","operator":"In","values":["node$n"]}]}]}}}}
		END
	done; done
} | bin/kubectl create -f - >/dev/null
for n in $(seq "$nodes"); do await 300 bin/kubectl wait --for=condition=Ready --timeout=5s node/node$n; done
await 120 bin/kubectl get serviceaccount default
bin/kubectl get node node1 -o 'jsonpath={range .status.images[*]}image {.names[0]}{"\n"}{end}'
echo "ready after $SECONDS s: export PATH=$state/bin:\$PATH"
