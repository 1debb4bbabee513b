# 192.168.1.10
cp conf/2m-2s-sync/broker-a.properties broker.conf
# 192.168.1.11
cp conf/2m-2s-sync/broker-a-s.properties broker.conf
# 192.168.1.10, 192.168.1.11
export NAMESRV_ADDR='192.168.1.10:9876;192.168.1.11:9876'
printf 'anonymousAdminFrom=192.168.1.0/24\n' >> broker.conf
nohup sh bin/mqnamesrv &
nohup sh bin/mqbroker -c broker.conf &
# 192.168.1.10
bin/mqadmin haStatus -c DefaultCluster | grep '#InSyncSlaveNum[[:space:]]*1'
