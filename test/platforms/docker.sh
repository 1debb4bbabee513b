#!/bin/bash
# Loads the image of dist/ into a Docker daemon of its own, and runs deploy/compose.yaml.
tools=$PWD/bin/docker
# Unpacked and not installed, so that the machine gets no service.
if [ ! -e "$tools/complete" ]; then
	rm -rf "$tools" && mkdir -p "$tools" || exit 1
	(cd "$tools" && apt-get download -qq docker.io containerd && for deb in *.deb; do dpkg -x "$deb" . || exit 1; done) || exit 1
	micromamba create -q -y -p "$tools/conda" -c conda-forge docker-compose && touch "$tools/complete" || exit 1
fi
. "$(dirname "$0")/lib.sh"

export PATH=$tools/usr/bin:$tools/usr/sbin:$PWD/bin:$PATH HOME=$WORK DOCKER_HOST=unix://$WORK/docker.sock NAMESRV_ADDR=127.0.0.1:9876
plugin=$(find "$tools/conda" -type f -name docker-compose -print -quit)
compose() { "$plugin" -f deploy/compose.yaml "$@" </dev/null; }
status() { curl -s --noproxy '*' -o /dev/null -w '%{http_code}' "${@:2}" "http://127.0.0.1:10918$1"; }

# The daemon would write to /etc/docker and /opt.
echo "{\"deprecated-key-path\": \"$WORK/key.json\"}" >"$WORK/daemon.json"
mount -t tmpfs tmpfs /opt
dockerd --host "$DOCKER_HOST" --config-file "$WORK/daemon.json" --data-root "$WORK/docker" --dns 127.0.0.1 >"$WORK/daemon.log" 2>&1 &
trap '[ $? = 0 ] || { tail "$WORK/daemon.log"; compose logs --tail 30; }' EXIT
soon docker info
RMQ_VERSION=$(docker load -i dist/rmq-*-image.tar | sed -n 's/^Loaded image: .*://p')
export RMQ_VERSION

step "a client on the host, health and metrics"
compose up --detach --wait --pull never
compose exec -T rmq mqadmin updateTopic -c DefaultCluster -t Demo
soon mqadmin sendMessage -t Demo -p hello
prints 200 status /readyz
prints 200 status /metrics
fails prints 200 status /
compose down

step "a new container on the old volume, with the console"
echo "operator:$(systemd-id128 new)" >"$WORK/logins"
export RMQ_LOGINS=$WORK/logins
compose up --detach --wait --pull never
soon prints hello mqadmin consumeMessage -t Demo
prints 200 status / -u "$(cat "$RMQ_LOGINS")"
compose down --volumes

step "the limit of a container"
docker run --detach --name limited --memory 256m --read-only --cap-drop ALL "localhost/rmq:$RMQ_VERSION" >/dev/null
soon docker exec limited mqadmin ready
prints 'msg="memory limit" bytes=268435456' docker logs limited
docker rm --force limited >/dev/null
echo ok
