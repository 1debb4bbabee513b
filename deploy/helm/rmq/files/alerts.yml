# Alert rules for Prometheus: rule_files: [alerts.yml]. Scrape every broker and name server at its httpPort, as job "rmq".
# action says what to do first; docs/TROUBLESHOOTING.md has the rest.
# Nodes judge their own health, and export each fault as rmq_condition: see docs/reference/conditions.md.
groups:
  - name: rmq
    rules:
      - alert: RmqDown
        expr: up{job="rmq"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          action: "Start it again. If it does not start, the line on stderr says why."
      - alert: RmqNotReady
        expr: rmq_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} takes no work"
          action: "Read /readyz of its httpPort: each line is a reason and what to do."
      - alert: RmqConfigDiffers
        expr: rmq_condition{kind=~"settings-differ|access-control-off"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} and another node with the same messages have different settings"
          action: "Read /readyz of its httpPort: it names each key, both values, and the command that makes them equal."
      - alert: RmqReplicaMissing
        expr: rmq_condition{kind=~"replica-missing|no-slave-in-sync|master-missing"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }}: messages have fewer copies than they should"
          action: "Run mqadmin haStatus, or raftStatus for a raft group, and start the node that is missing."
      - alert: RmqOneCopy
        expr: rmq_condition{kind="one-copy"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }} continues alone: new messages have one copy"
          action: "Run mqadmin getSyncStateSet, and start the node that is missing. Do not stop this master meanwhile."
      - alert: RmqFailoverAtRisk
        expr: rmq_condition{kind=~"no-witness|witness-shares-host"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }} has no witness on a third host: the next fault may need an operator"
          action: "Run a name server on a third host, and put it into namesrvAddr of the master and its slave."
      - alert: RmqReplicaBehind
        expr: rmq_condition{kind="replica-behind"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} lags behind {{ $labels.node_id }}"
          action: "Look at the disk and the network of the node that is behind. An asynchronous master that dies now loses what its slave lacks."
      - alert: RmqMemberImpaired
        expr: rmq_condition{kind=~"disk-slow|link-slow|link-cut"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} slows sends down: {{ $labels.kind }}"
          action: "Read /readyz of its httpPort: it names the disk or the link. The member resumes by itself."
      - alert: RmqDiskFills
        expr: rmq_condition{kind="disk-filling"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node_id }} is filling up"
          action: "Make room, or keep messages for less time: mqadmin updateBrokerConfig -c CLUSTER -k fileReservedTime -v HOURS. Above 85 % consumed messages go before their time, above 90 % sends are rejected."
      - alert: RmqMessagesRemovedEarly
        expr: rmq_condition{kind="early-deletion"}
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} removes messages before their time: its disk is too full"
          action: "Make room now. The log names each removed segment; consumers that are behind have lost what was in it."
      - alert: RmqDeletionFreesNothing
        expr: rmq_condition{kind="early-deletion-stopped"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} cannot make room: deleting its oldest messages frees no space"
          action: "Remove the snapshots, hard links and copies of the log on its disk, or make other room. Above 90 % sends are rejected."
      - alert: RmqNameServerMissing
        expr: rmq_condition{kind=~"name-server-missing|unregistered"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Some name servers do not know {{ $labels.node_id }}"
          action: "Start them, or correct namesrvAddr. Clients that ask them do not find this broker."
      - alert: RmqNameConflict
        expr: rmq_condition{kind=~"name-conflict|two-masters"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not in the routes, because another broker has its name"
          action: "Run mqadmin health: it has the details and what to do."
      - alert: RmqConsumerStopped
        expr: max by (consumer_group, topic) (rocketmq_consumer_lag_latency{is_system="false"}) > 10 * 60 * 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumer_group }} is more than ten minutes behind in {{ $labels.topic }}"
          action: "Run mqadmin consumerProgress -g GROUP: it shows which queues wait and who holds them."
      - alert: RmqDeadLetters
        # The second half is for a group that gives up on its first message before the first scrape that knows the group.
        expr: increase(rocketmq_send_to_dlq_messages_total[10m]) > 0 or (rocketmq_send_to_dlq_messages_total unless rocketmq_send_to_dlq_messages_total offset 10m) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumer_group }} has given up on messages"
          action: "Read them on the page Dead letters of the console, fix the consumer, and send them again from there or with mqadmin resendDeadLetters -g GROUP."
      - alert: RmqMessagesUnreadable
        expr: rmq_condition{kind="messages-skipped"}
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} skips stored messages"
          action: "The log names each one. Check the disk, and run mqadmin store verify on a copy or on the stopped broker."
      - alert: RmqCorruptionRemains
        expr: rmq_condition{kind=~"corruption|corruption-blocks|disk-failing"}
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} has corrupt data that no replica has repaired"
          action: "Run mqadmin scrub -c CLUSTER. Start the replica that it names; its log names lost messages. Replace the disk."
      - alert: RmqCorruptionRepaired
        expr: increase(rmq_corruptions_repaired_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }} has repaired corrupt data"
          action: "Nothing is lost. Check the disk: corruption tends to come again."
      - alert: RmqScrubOverdue
        expr: rmq_condition{kind="scrub-overdue"}
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }} has not verified all its data for three days"
          action: "Run mqadmin scrub -c CLUSTER for its progress. Raise scrubBytesPerSecond."
      - alert: RmqBucketBehind
        expr: rmq_condition{kind="bucket-behind"}
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "If {{ $labels.node_id }} lost all its disks now, more than five minutes of messages would be gone"
          action: "Its log says why uploads fail; if none does, the bucket is too slow. Sends are rejected when the disk is full."
      - alert: RmqBucketFails
        expr: rmq_condition{kind="bucket-failing"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Requests of {{ $labels.node_id }} to its bucket fail, and consumers of old messages may wait"
          action: "Its log names the request and the cause. mqadmin store verify -c FILE finds missing and corrupt objects."
      - alert: RmqBucketTwin
        expr: rmq_condition{kind="bucket-second-writer"}
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A copy or former master of {{ $labels.node_id }} has written to its bucket, so expired objects are not deleted"
          action: "Its log says what a restore would bring back. To give that up, stop the copy, delete the objects in the directory heads that the log names, and restart this broker."
      - alert: RmqCertificateExpires
        expr: rmq_condition{kind="certificate-expiring"}
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 14 days"
          action: "Replace the files of tls.server.certPath and tls.server.keyPath. New connections get the new certificate without a restart."
      - alert: RmqMemoryLow
        expr: rmq_condition{kind="memory-low"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running out of memory"
          action: "Raise its memory limit and restart it. docs/reference/limits.md says how much a load needs."
      - alert: RmqMemoryFull
        expr: rmq_condition{kind="memory-full"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no memory for new topics or groups"
          action: "Delete unused groups and topics, stop the consumers that do not acknowledge, or raise its memory limit and restart it."
      - alert: RmqDescriptorsLow
        expr: rmq_condition{kind="descriptors-low"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running out of file descriptors"
          action: "Run mqadmin health: it has the details and what to do."
      - alert: RmqConnectionsRejected
        expr: rmq_condition{kind="connections-full"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects new clients: it has no file descriptors for them"
          action: "Run mqadmin health: it has the details and what to do."
      - alert: RmqCertificateExpired
        expr: rmq_condition{kind="certificate-expired"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} has expired"
          action: "Run mqadmin health: it has the details and what to do."
      - alert: RmqCertificateUnusable
        expr: rmq_condition{kind=~"certificate-rejected|certificate-not-loaded"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a certificate that it cannot use, or that other nodes reject"
          action: "Run mqadmin health: it has the details and what to do."
      - alert: RmqClockWrong
        expr: rmq_condition{kind=~"clock-stepped|clock-behind-store|clock-skew"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} has stepped, or differs from that of its leader"
          action: "Run mqadmin health: it has the details and what to do."
      - alert: RmqDegraded
        expr: rmq_condition{kind=~"port-closed|bucket-absent|former-secret-needed|retired"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has the condition {{ $labels.kind }}"
          action: "Run mqadmin health: it has the details and what to do."
      - alert: RmqRequestPanics
        expr: increase(rmq_request_panics_total[10m]) > 0 or increase(rocketmq_namesrv_request_panics_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected a request because of a fault of its own"
          action: "Report it with the stack from its log. Other requests are not affected."
