#!/bin/bash
# One store changes between this machine's broker and that for arm64, with a kill each time, in each write mode.
. "$(dirname "$0")/lib.sh"
export HOME=$WORK ROCKETMQ_HOME=$WORK NAMESRV_ADDR=127.0.0.1:9876 PATH=$PWD/bin/programs:$PATH
trap '[ $? = 0 ] || tail -n 20 "$WORK/broker.log"' EXIT
mqnamesrv >"$WORK/namesrv.log" 2>&1 &

sent=0
stored() { mqadmin consumeMessage -t Demo -c 1000 | grep -o 'message-[0-9]*' | sort -u | wc -l; }
# turn WRITE-MODE FLUSH BROKER...
turn() {
	step "$*"
	"${@:3}" --brokerIP1=127.0.0.1 --storePathRootDir="$WORK/store" --mappedFileSizeCommitLog=1M --maxMessageSize=128K \
		--writeMode="$1" --flushDiskType="$2" >"$WORK/broker.log" 2>&1 &
	local broker=$!
	soon mqadmin ready
	soon mqadmin updateTopic -b 127.0.0.1:10911 -t Demo
	for _ in $(seq 20); do
		sent=$((sent + 1))
		mqadmin sendMessage -t Demo -p "message-$sent $(head -c 20000 /dev/urandom | base64 -w0)" >/dev/null
	done
	soon prints "^$sent\$" stored
	kill -KILL $broker
	wait $broker 2>/dev/null || true
}

# qemu only reports the size of a page. Version 7 lacks the call for direct writes with a sync.
while read -r page mode flush; do
	turn "$mode" "$flush" qemu-aarch64 -p "$page" bin/arm64/mqbroker
	turn "$mode" "$flush" mqbroker
done <<'TURNS'
4096 pwrite SYNC_FLUSH
16384 direct ASYNC_FLUSH
65536 mmap SYNC_FLUSH
TURNS
echo ok
