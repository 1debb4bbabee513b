# Two name servers and a raft group of three brokers: kubectl apply -f common.yaml -f raft.yaml
# Set `image` to where you keep the image, and `storage` to what the log needs.
apiVersion: v1
kind: Service
metadata:
  name: rmq-namesrv
spec:
  clusterIP: None # brokers and clients know each name server
  publishNotReadyAddresses: true
  selector: {app: rmq-namesrv}
  ports:
    - {name: namesrv, port: 9876}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rmq-namesrv
spec:
  serviceName: rmq-namesrv
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: rmq-namesrv}
  template:
    metadata:
      labels: {app: rmq-namesrv}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9883", prometheus.io/path: /metrics}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532}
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
          image: rmq:latest
          command: [mqnamesrv]
          args:
            - --kvConfigPath=/var/lib/rmq/kvConfig.json
            - --httpPort=9883 # on all addresses: Prometheus and the probes come from elsewhere
            - --innerClientAuthenticationCredentials=$(NODE_CREDENTIALS)
          env:
            - name: NODE_CREDENTIALS
              valueFrom: {secretKeyRef: {name: rmq, key: innerClientAuthenticationCredentials}}
          ports:
            - {name: namesrv, containerPort: 9876}
            - {name: http, containerPort: 9883}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 256Mi}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec: {command: [mqadmin, ready]}
            timeoutSeconds: 5
          volumeMounts:
            - {name: state, mountPath: /var/lib/rmq}
      volumes:
        - name: state
          emptyDir: {}
---
# The members find each other by name, also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: rmq
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: rmq}
  ports:
    - {name: broker, port: 10911}
    - {name: raft, port: 40911}
---
# One member at a time: two of three go on taking messages.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rmq
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: rmq}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rmq
spec:
  serviceName: rmq
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: rmq}
  template:
    metadata:
      labels: {app: rmq}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "10918", prometheus.io/path: /metrics}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532}
      terminationGracePeriodSeconds: 90
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: rmq}
      containers:
        - name: broker
          image: rmq:latest
          command: [mqbroker]
          args:
            - --brokerClusterName=DefaultCluster
            - --brokerName=broker-a
            - --brokerIP1=$(POD_IP)
            - --storePathRootDir=/var/lib/rmq/store
            - --flushDiskType=SYNC_FLUSH
            - --enableDLegerCommitLog=true
            - --dLegerGroup=broker-a
            - --dLegerPeers=n0-rmq-0.rmq:40911;n1-rmq-1.rmq:40911;n2-rmq-2.rmq:40911
            - --dLegerSelfId=n$(POD_INDEX)
            - --httpPort=10918 # on all addresses: Prometheus and the probes come from elsewhere
            - --innerClientAuthenticationCredentials=$(NODE_CREDENTIALS)
          env:
            - name: NAMESRV_ADDR # for kubectl exec rmq-0 -- mqadmin clusterList
              value: rmq-namesrv-0.rmq-namesrv:9876;rmq-namesrv-1.rmq-namesrv:9876
            - name: NODE_CREDENTIALS
              valueFrom: {secretKeyRef: {name: rmq, key: innerClientAuthenticationCredentials}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_INDEX # Kubernetes 1.28 and later
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
          ports:
            - {name: broker, containerPort: 10911}
            - {name: vip, containerPort: 10909}
            - {name: raft, containerPort: 40911}
            - {name: http, containerPort: 10918}
          resources: # more memory than that is page cache, which makes reading faster
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 4Gi}
          startupProbe: # after a crash the log is checked first
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            failureThreshold: 180
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec: {command: [mqadmin, ready]}
            timeoutSeconds: 5
          lifecycle:
            preStop: # hands the lead over, responds to the sends in flight, and ends
              exec: {command: [mqshutdown, broker]}
          volumeMounts:
            - {name: store, mountPath: /var/lib/rmq}
  volumeClaimTemplates:
    - metadata:
        name: store
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Gi
