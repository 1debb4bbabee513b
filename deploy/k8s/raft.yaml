# Two name servers and a raft group in the namespace default. It needs the Secret rmq: see docs/KUBERNETES.md.
# Code generated from deploy/helm/rmq by make manifests. DO NOT EDIT.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rmq-namesrv
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: rmq-namesrv}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: rmq-namesrv
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
data:
  namesrv.conf: |
    bindAddress=0.0.0.0
    httpPort=9883
    kvConfigPath=/run/rmq/kvConfig.json
    listenPort=9876
---
apiVersion: v1
kind: Service
metadata:
  name: rmq-namesrv-0
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  type: ClusterIP
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: rmq-namesrv-0}
  ports:
    - {name: namesrv, port: 9876}
---
apiVersion: v1
kind: Service
metadata:
  name: rmq-namesrv-1
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  type: ClusterIP
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: rmq-namesrv-1}
  ports:
    - {name: namesrv, port: 9876}
---
apiVersion: v1
kind: Service
metadata:
  name: rmq-namesrv
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: rmq-namesrv}
  ports:
    - {name: http, port: 9883}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rmq-namesrv
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  serviceName: rmq-namesrv
  replicas: 2
  podManagementPolicy: Parallel
  minReadySeconds: 5 # for the brokers to register again before the next one stops
  selector:
    matchLabels: {app: rmq-namesrv}
  template:
    metadata:
      labels:
        app: rmq-namesrv
        app.kubernetes.io/component: namesrv
        app.kubernetes.io/name: rmq
        app.kubernetes.io/instance: "rmq"
      annotations:
        checksum/config: 27f1bf121d2c5596a793dff7e48740b64ac3d2dec487809109696adcb4695c60
        prometheus.io/port: "9883"
        prometheus.io/scrape: "true"
        rmq/tls-stage: "0"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: rmq-namesrv}
      containers:
        - name: namesrv
          command: [mqnamesrv, --strict-config, -c, /etc/rmq/chart/namesrv.conf, --config-dir=/etc/rmq/secret]
          image: "localhost/rmq:latest"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: RMQ_SUPERVISED, value: "yes"}
            # With these two, mqadmin needs no flags in this pod.
            - {name: NAMESRV_ADDR, value: "rmq-namesrv-0.default.svc:9876;rmq-namesrv-1.default.svc:9876"}
            - {name: ROCKETMQ_HOME, value: /run/rmq}
          volumeMounts:
            - {name: home, mountPath: /run/rmq}
            - {name: tools, mountPath: /run/rmq/conf, readOnly: true}
            - {name: config, mountPath: /etc/rmq/chart, readOnly: true}
            - {name: secret, mountPath: /etc/rmq/secret, readOnly: true}
          ports:
            - {name: namesrv, containerPort: 9876}
            - {name: http, containerPort: 9883}
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 5
      volumes:
        - name: home
          emptyDir: {}
        - name: tools
          secret:
            secretName: "rmq"
            items: [{key: innerClientAuthenticationCredentials, path: tools.yml}]
        - name: config
          configMap: {name: rmq-namesrv}
        - name: secret
          secret: {secretName: "rmq"}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rmq
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: rmq}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: rmq
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
data:
  rmq-0.conf: |
    bindAddress=0.0.0.0
    brokerClusterName=DefaultCluster
    brokerIP1=rmq-0.default.svc
    brokerIP2=rmq-0.default.svc
    brokerName=broker-a
    dLegerGroup=broker-a
    dLegerPeers=n0-rmq-0.default.svc:40911;n1-rmq-1.default.svc:40911;n2-rmq-2.default.svc:40911
    dLegerSelfId=n0
    enableDLegerCommitLog=true
    flushDiskType=SYNC_FLUSH
    grpcServerPort=8081
    haListenPort=10912
    httpPort=10918
    listenPort=10911
    namesrvAddr=rmq-namesrv-0.default.svc:9876;rmq-namesrv-1.default.svc:9876
    storePathRootDir=/var/lib/rmq/store
  rmq-1.conf: |
    bindAddress=0.0.0.0
    brokerClusterName=DefaultCluster
    brokerIP1=rmq-1.default.svc
    brokerIP2=rmq-1.default.svc
    brokerName=broker-a
    dLegerGroup=broker-a
    dLegerPeers=n0-rmq-0.default.svc:40911;n1-rmq-1.default.svc:40911;n2-rmq-2.default.svc:40911
    dLegerSelfId=n1
    enableDLegerCommitLog=true
    flushDiskType=SYNC_FLUSH
    grpcServerPort=8081
    haListenPort=10912
    httpPort=10918
    listenPort=10911
    namesrvAddr=rmq-namesrv-0.default.svc:9876;rmq-namesrv-1.default.svc:9876
    storePathRootDir=/var/lib/rmq/store
  rmq-2.conf: |
    bindAddress=0.0.0.0
    brokerClusterName=DefaultCluster
    brokerIP1=rmq-2.default.svc
    brokerIP2=rmq-2.default.svc
    brokerName=broker-a
    dLegerGroup=broker-a
    dLegerPeers=n0-rmq-0.default.svc:40911;n1-rmq-1.default.svc:40911;n2-rmq-2.default.svc:40911
    dLegerSelfId=n2
    enableDLegerCommitLog=true
    flushDiskType=SYNC_FLUSH
    grpcServerPort=8081
    haListenPort=10912
    httpPort=10918
    listenPort=10911
    namesrvAddr=rmq-namesrv-0.default.svc:9876;rmq-namesrv-1.default.svc:9876
    storePathRootDir=/var/lib/rmq/store
---
# The address of a Service stays when its pod is replaced, so nobody waits for DNS.
apiVersion: v1
kind: Service
metadata:
  name: rmq-0
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  type: ClusterIP
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: rmq-0}
  ports:
    - {name: broker, port: 10911}
    - {name: vip, port: 10909}
    - {name: replication, port: 40911}
---
# The address of a Service stays when its pod is replaced, so nobody waits for DNS.
apiVersion: v1
kind: Service
metadata:
  name: rmq-1
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  type: ClusterIP
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: rmq-1}
  ports:
    - {name: broker, port: 10911}
    - {name: vip, port: 10909}
    - {name: replication, port: 40911}
---
# The address of a Service stays when its pod is replaced, so nobody waits for DNS.
apiVersion: v1
kind: Service
metadata:
  name: rmq-2
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  type: ClusterIP
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: rmq-2}
  ports:
    - {name: broker, port: 10911}
    - {name: vip, port: 10909}
    - {name: replication, port: 40911}
---
apiVersion: v1
kind: Service
metadata:
  name: rmq
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: rmq}
  ports:
    - {name: http, port: 10918}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rmq
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  serviceName: rmq
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 5 # for a member to catch up before the next one stops
  selector:
    matchLabels: {app: rmq}
  template:
    metadata:
      labels:
        app: rmq
        app.kubernetes.io/component: broker
        app.kubernetes.io/name: rmq
        app.kubernetes.io/instance: "rmq"
      annotations:
        checksum/config: 9c03f6d1c4992954b2da1d3f178d738b1882b710386466e45fa29f8d09e5d62f
        prometheus.io/port: "10918"
        prometheus.io/scrape: "true"
        rmq/tls-stage: "0"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: rmq}
      terminationGracePeriodSeconds: 90 # a stop drains for up to 35 s, then has 30 s for requests in flight
      containers:
        - name: broker
          command: [mqbroker, --strict-config, -c, /etc/rmq/chart/$(POD_NAME).conf, --config-dir=/etc/rmq/secret]
          image: "localhost/rmq:latest"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: RMQ_SUPERVISED, value: "yes"}
            - {name: RMQ_DRAIN_TIMEOUT_MILLIS, value: "33000"} # the image's is short, for docker stop
            # With these two, mqadmin needs no flags in this pod.
            - {name: NAMESRV_ADDR, value: "rmq-namesrv-0.default.svc:9876;rmq-namesrv-1.default.svc:9876"}
            - {name: ROCKETMQ_HOME, value: /run/rmq}
          volumeMounts:
            - {name: home, mountPath: /run/rmq}
            - {name: tools, mountPath: /run/rmq/conf, readOnly: true}
            - {name: config, mountPath: /etc/rmq/chart, readOnly: true}
            - {name: secret, mountPath: /etc/rmq/secret, readOnly: true}
            - {name: store, mountPath: /var/lib/rmq}
          ports:
            - {name: grpc, containerPort: 8081}
            - {name: http, containerPort: 10918}
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: 250m
              memory: 1Gi
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 5
          lifecycle:
            preStop: # until the gRPC Service sends no new connections here
              sleep: {seconds: 2}
      volumes:
        - name: home
          emptyDir: {}
        - name: tools
          secret:
            secretName: "rmq"
            items: [{key: innerClientAuthenticationCredentials, path: tools.yml}]
        - name: config
          configMap: {name: rmq}
        - name: secret
          secret: {secretName: "rmq"}
  volumeClaimTemplates:
    - metadata:
        name: store
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Gi
---
# Every broker serves gRPC clients for the whole cluster.
apiVersion: v1
kind: Service
metadata:
  name: rmq-grpc
  labels:
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: rmq
    app.kubernetes.io/instance: "rmq"
  ports:
    - {name: grpc, port: 8081}
