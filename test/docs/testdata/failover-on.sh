# 192.168.1.10
bin/mqadmin updateBrokerConfig -b 192.168.1.11:10911 -k enableControllerMode -v true
bin/mqadmin updateBrokerConfig -b 192.168.1.10:10911 -k enableControllerMode -v true
until bin/mqadmin getSyncStateSet | grep '#Failover[[:space:]]*ready'; do sleep 0.5; done
