# 192.168.1.10
id=n0
# 192.168.1.11
id=n1
# 192.168.1.12
id=n2
# 192.168.1.10, 192.168.1.11, 192.168.1.12
export NAMESRV_ADDR='192.168.1.10:9876;192.168.1.11:9876;192.168.1.12:9876'
echo anonymousAdminFrom=192.168.1.0/24 > namesrv.conf
nohup sh bin/mqnamesrv -c namesrv.conf &
cat > broker.conf <<END
brokerClusterName=RaftCluster
brokerName=RaftNode00
namesrvAddr=$NAMESRV_ADDR
enableDLegerCommitLog=true
dLegerGroup=RaftNode00
dLegerPeers=n0-192.168.1.10:40911;n1-192.168.1.11:40911;n2-192.168.1.12:40911
dLegerSelfId=$id
mappedFileSizeCommitLog=64M
END
nohup sh bin/mqbroker -c broker.conf &
# 192.168.1.10
until [ $(bin/mqadmin clusterList | grep -c RaftNode00) = 3 ]; do sleep 0.1; done
until bin/mqadmin health; do sleep 0.1; done
