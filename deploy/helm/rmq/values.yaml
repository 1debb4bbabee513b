# docs/KUBERNETES.md has examples. values.schema.json rejects what is not listed here.

image:
  repository: localhost/rmq # the name in the archive of make package
  tag: "" # required; the chart in that archive has its own version as the default
  pullPolicy: IfNotPresent
  pullSecrets: [] # names

# none: one broker. async or sync: a master and a slave. raft: three members, which fail over by themselves.
replication: raft
# The number of brokers, master-slave pairs or raft groups: broker-a, broker-b and so on. It can be raised.
groups: 1
# sync: a message is acknowledged from the disk. async: from the page cache.
flush: sync
clusterName: DefaultCluster

broker:
  storage: 100Gi # of each pod; it cannot be changed later
  storageClass: "" # empty: the default of the cluster
  resources: # memory beyond some hundred MiB is page cache, which makes reading faster
    requests: {cpu: 250m, memory: 1Gi}
    limits: {memory: 4Gi}
  config: {} # any key of docs/reference/keys.md, such as fileReservedTime: 168
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {} # empty: the pods of a group prefer different nodes

# Object storage for old messages, see docs/TIERING.md.
bucket:
  endpoint: "" # such as https://s3.eu-west-1.amazonaws.com; empty: none
  name: ""
  secret: "" # a Secret with the keys accessKey and secretKey, and ca.crt if the endpoint has a private authority
  reloadKeys: false # the Secret has the key credentials instead, like ~/.aws/credentials; a change needs no restart
  webIdentity: # in place of keys
    stsEndpoint: "" # such as https://sts.eu-west-1.amazonaws.com
    roleArn: ""
    serviceAccount: "" # an existing one, which the role trusts
    audience: sts.amazonaws.com
  region: ""
  prefix: ""
  hours: 72 # the retention of topics without the attribute reserve.time
  restore: false # helm install fills new volumes from the bucket; an upgrade ignores it
  heads: {} # by broker name, if the restore asks for a --head: {broker-a: KEY}

namesrv:
  replicas: 2
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}
  config: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}

# helm install and helm upgrade create or change these at all brokers. Taking one off a list does not delete it.
topics: [] # - {name: Orders, queues: 8, attributes: {message.type: FIFO}}
consumerGroups: [] # - {name: billing, ordered: true, retries: 16, attributes: {quota.receive.messages: 50}}
# With a user in this list, brokers require one of every client.
users: []
# - name: shop
#   secret: shop # a Secret with the key password
#   super: false
#   attributes: {quota.send.bytes: 10MiB}
#   allow: [{resources: ["Topic:Orders", "Group:billing"], actions: [Pub, Sub]}]
# Operators of the console, beside the users: a Secret with the key passwords, whose lines are name:password.
consoleSecret: ""

# A Secret whose keys are keys of the configuration, with at least innerClientAuthenticationCredentials.
# Empty: the chart generates one, and keeps it through upgrades and after helm uninstall.
nodeSecret: ""

tls:
  secret: "" # with tls.crt, tls.key and ca.crt, as cert-manager writes them; empty: a self-signed certificate
  mode: enforcing # with a secret; permissive also accepts plain connections

# Access from outside the cluster.
external:
  grpc:
    type: ClusterIP # or NodePort, LoadBalancer
    nodePort: 0 # 0: any
    sourceRanges: [] # networks that a LoadBalancer admits; empty: the private ones of IPv4, or all with users
    annotations: {}
  remoting:
    # An address at which clients outside the cluster reach the node ports. Those inside keep using the Services.
    host: ""
    firstPort: 30900 # name server N has this port + N; brokers have every fourth port from + 12

monitoring:
  serviceMonitor: false # these two need the Prometheus operator
  alerts: false
  dashboard: false # a ConfigMap with the label grafana_dashboard
  labels: {} # of all three, for the selectors of Prometheus and Grafana

# Pods for rmqbench --hosts and --load-hosts, named NAME-bench-0 and so on. They have the brokers' storage class and nodes.
bench:
  pods: 0
  storage: 20Gi
  resources: {}

podSecurityContext: # on OpenShift set the three ids to null
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
