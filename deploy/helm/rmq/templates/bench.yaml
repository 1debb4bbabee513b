{{- if .Values.bench.pods }}
{{- $name := printf "%s-bench" (include "rmq.name" .) }}
# Idle pods, in which rmqbench --hosts and --load-hosts start brokers and load of their own.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.bench.pods }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels:
        app: {{ $name }}
        app.kubernetes.io/component: bench
        {{- include "rmq.labels" . | nindent 8 }}
    spec:
      {{- include "rmq.pod" . | nindent 6 }}
      {{- include "rmq.placement" (list (omit .Values.broker "affinity") $name) | trim | nindent 6 }}
      containers:
        - name: bench
          command: [rmqbench, agent, --idle]
          image: {{ include "rmq.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{ toJson .Values.bench.resources }}
          volumeMounts:
            - {name: store, mountPath: /var/lib/rmq}
      volumes:
        # Of the brokers' storage class, and deleted with its pod.
        - name: store
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                {{- with .Values.broker.storageClass }}
                storageClassName: {{ quote . }}
                {{- end }}
                resources:
                  requests: {storage: {{ quote .Values.bench.storage }}}
{{- end }}
