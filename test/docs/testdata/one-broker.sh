# 192.168.1.10
export NAMESRV_ADDR=192.168.1.10:9876
echo anonymousAdminFrom=192.168.1.0/24 > namesrv.conf
nohup sh bin/mqnamesrv -c namesrv.conf &
printf 'brokerName=broker-a\nanonymousAdminFrom=192.168.1.0/24\nmappedFileSizeCommitLog=64M\n' > broker.conf
nohup sh bin/mqbroker -c broker.conf &
until bin/mqadmin clusterList | grep -q broker-a; do sleep 0.1; done
bin/mqadmin updateTopic -b 192.168.1.10:10911 -t Orders
bin/mqadmin updateSubGroup -b 192.168.1.10:10911 -g billing -r 3
for i in 1 2 3 4 5 6; do bin/mqadmin sendMessage -t Orders -p "order $i"; done
