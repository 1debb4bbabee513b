#!/bin/bash
# Puts the parts of a Kubernetes cluster below $K8S_HOME. Needs root, micromamba, apt and gcc.
set -euo pipefail
home=${K8S_HOME:?name a directory that every user may reach}
mkdir -p "$home"
cd "$home"

[ -x conda/bin/kubelet ] || micromamba create -q -y -p "$home/conda" -c conda-forge \
	kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 kubernetes-helm etcd coredns cni-plugins

[ -x debian/usr/bin/containerd ] || apt-get update -qq
command -v nft >/dev/null && command -v ip >/dev/null || apt-get install -q -y --no-install-recommends nftables iproute2

# Unpacked and not installed, so that the machine gets no service.
if [ ! -x debian/usr/bin/containerd ]; then
	apt-get download -q containerd runc
	for deb in *.deb; do dpkg -x "$deb" debian && rm "$deb"; done
fi

# The image of the process that holds the namespaces of a pod.
mkdir -p pause
gcc -Os -static -s -o pause/pause -x c - <<'END'
#include <signal.h>
#include <unistd.h>
static void end(int sig) { _exit(0); }
int main(void) {
	signal(SIGINT, end);
	signal(SIGTERM, end);
	signal(SIGCHLD, SIG_IGN);
	for (;;) pause();
}
END
tar -C pause -cf pause/layer.tar pause
cat > pause/config.json <<END
{"architecture":"$(dpkg --print-architecture)","os":"linux","config":{"Entrypoint":["/pause"]},
 "rootfs":{"type":"layers","diff_ids":["sha256:$(sha256sum < pause/layer.tar | cut -d' ' -f1)"]}}
END
echo '[{"Config":"config.json","RepoTags":["localhost/pause:1"],"Layers":["layer.tar"]}]' > pause/manifest.json
tar -C pause -cf pause.tar manifest.json config.json layer.tar
rm -r pause
chmod -R a+rX "$home"
