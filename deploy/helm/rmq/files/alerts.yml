# Alert rules for Prometheus: rule_files: [alerts.yml]. Scrape every broker and name server at its httpPort, as job "rmq".
# action says what to do first; docs/TROUBLESHOOTING.md has the rest.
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
        expr: rmq_config_differences > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} and another node with the same messages have different settings"
          action: "Read /readyz of its httpPort: it names each key, both values, and the command that makes them equal."
      - alert: RmqReplicaMissing
        expr: rmq_replication_in_sync_replicas < rmq_replication_expected_replicas
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }}: messages have fewer copies than they should"
          action: "Run mqadmin haStatus, or raftStatus for a raft group, and start the node that is missing."
      - alert: RmqReplicaBehind
        expr: max by (node_id, peer) (rmq_replication_lag_bytes) > 256 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is {{ $value | humanize1024 }}B behind {{ $labels.node_id }}"
          action: "Look at the disk and the network of the node that is behind. An asynchronous master that dies now takes this much with it."
      - alert: RmqMemberImpaired
        expr: rmq_replication_impaired == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.part }} of {{ $labels.node_id }} slows its raft group down"
          action: "Read /readyz of its httpPort: it names the disk or the link. The member resumes by itself."
      - alert: RmqDiskFills
        expr: rmq_disk_used_ratio > 0.75
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node_id }} is {{ $value | humanizePercentage }} full"
          action: "Make room, or keep messages for less time: mqadmin updateBrokerConfig -c CLUSTER -k fileReservedTime -v HOURS. Above 85 % messages go before their time, above 90 % sends are rejected."
      - alert: RmqMessagesRemovedEarly
        expr: increase(rmq_log_removed_bytes_total{forced="true"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} removes messages before their time: its disk is too full"
          action: "Make room now. The log names each removed segment; consumers that are behind have lost what was in it."
      - alert: RmqDeletionFreesNothing
        expr: rmq_early_deletion_stopped == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} cannot make room: deleting its oldest messages frees no space"
          action: "Remove the snapshots, hard links and copies of the log on its disk, or make other room. Above 90 % sends are rejected."
      - alert: RmqNameServerMissing
        expr: rmq_name_servers{known="false"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} name servers do not know {{ $labels.node_id }}"
          action: "Start them, or correct namesrvAddr. Clients that ask them do not find this broker."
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
        expr: increase(rmq_undeliverable_messages_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} skips stored messages"
          action: "The log names each one. Check the disk, and run mqadmin store verify on a copy or on the stopped broker."
      - alert: RmqCorruptionRemains
        expr: rmq_corruptions_unrepaired > 0 or increase(rmq_corruptions_lost_total[10m]) > 0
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
        expr: rmq_scrub_age_seconds > 3 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }} has not verified all its data for three days"
          action: "Run mqadmin scrub -c CLUSTER for its progress. Set scrubEnable=true, or raise scrubBytesPerSecond."
      - alert: RmqBucketBehind
        expr: rmq_tier_loss_seconds > 300
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "If {{ $labels.node_id }} lost all its disks now, the last {{ $value | humanizeDuration }} would be gone"
          action: "Its log says why uploads fail; if none does, the bucket is too slow. Sends are rejected when the disk is full."
      - alert: RmqBucketFails
        expr: increase(rmq_tier_failures_total[5m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "Requests of {{ $labels.node_id }} to its bucket fail, and consumers of old messages may wait"
          action: "Its log names the request and the cause. mqadmin store verify -c FILE finds missing and corrupt objects."
      - alert: RmqBucketTwin
        expr: rmq_tier_twin > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A copy or former master of {{ $labels.node_id }} has written to its bucket, so expired objects are not deleted"
          action: "Its log says what a restore would bring back. To give that up, stop the copy, delete the objects in the directory heads that the log names, and restart this broker."
      - alert: RmqCertificateExpires
        expr: rmq_certificate_expiry_timestamp_seconds - time() < 14 * 86400 or rocketmq_namesrv_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          action: "Replace the files of tls.server.certPath and tls.server.keyPath. New connections get the new certificate without a restart."
      - alert: RmqRequestPanics
        expr: increase(rmq_request_panics_total[10m]) > 0 or increase(rocketmq_namesrv_request_panics_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected a request because of a fault of its own"
          action: "Report it with the stack from its log. Other requests are not affected."
