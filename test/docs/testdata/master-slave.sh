# 192.168.1.10
export NAMESRV_ADDR=192.168.1.10:9876
nohup sh bin/mqnamesrv &
cp conf/2m-2s-sync/broker-a.properties broker.conf
nohup sh bin/mqbroker -c broker.conf &
# 192.168.1.11
nohup sh bin/mqbroker -c conf/2m-2s-sync/broker-a-s.properties -n 192.168.1.10:9876 &
# 192.168.1.10
until bin/mqadmin haStatus -b 192.168.1.10:10911 | grep -q '#InSyncSlaveNum[[:space:]]*1'; do sleep 0.1; done
until bin/mqadmin clusterList | grep -q 192.168.1.11; do sleep 0.1; done
