{{- $v := .Values.broker }}
{{- $isRaft := eq .Values.replication "raft" }}
{{- range $group := (include "rmq.groups" . | fromYaml).groups }}
{{- $files := include "rmq.brokerFiles" (list $ $group) | trim }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $group.name }}
  labels:
    {{- include "rmq.labels" $ | nindent 4 }}
data:
  {{- $files | nindent 2 }}
{{- range $group.pods }}
{{- $port := int .port }}
---
# The address of a Service stays when its pod is replaced, so nobody waits for DNS.
{{ include "rmq.podService" (list $ .name "" "ClusterIP") }}
  ports:
    - {name: broker, port: {{ $port }}}
    - {name: vip, port: {{ sub $port 2 }}}
    - {name: replication, port: {{ ternary 40911 (add1 $port) $isRaft }}}
{{- if $.Values.external.remoting.host }}
---
{{ include "rmq.podService" (list $ .name "-external" "NodePort") }}
  ports:
    - {name: broker, port: {{ $port }}, nodePort: {{ int .nodePort }}}
    - {name: vip, port: {{ sub $port 2 }}, nodePort: {{ sub .nodePort 2 }}}
{{- end }}
{{- end }}
---
{{ include "rmq.beside" (list $ $group.name 10918) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $group.name }}
  labels:
    {{- include "rmq.labels" $ | nindent 4 }}
spec:
  serviceName: {{ $group.name }}
  replicas: {{ len $group.pods }}
  podManagementPolicy: Parallel
  minReadySeconds: 5 # for a member to catch up before the next one stops
  selector:
    matchLabels: {app: {{ $group.name }}}
  template:
    metadata:
      labels:
        app: {{ $group.name }}
        app.kubernetes.io/component: broker
        {{- include "rmq.labels" $ | nindent 8 }}
      annotations:
        {{- dict "checksum/config" (sha256sum $files) "rmq/tls-stage" (include "rmq.tlsStage" $) "prometheus.io/scrape" "true" "prometheus.io/port" "10918" | merge (dict) $v.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "rmq.bucketPod" $ | nindent 6 }}
      {{- include "rmq.placement" (list $v $group.name) | trim | nindent 6 }}
      terminationGracePeriodSeconds: 90 # a stop drains for up to 35 s, then has 30 s for requests in flight
      containers:
        - name: broker
          command: [mqbroker, --strict-config, -c, /etc/rmq/chart/$(POD_NAME).conf, --config-dir=/etc/rmq/secret]
          {{- include "rmq.container" (dict "Values" $.Values "Release" $.Release "Chart" $.Chart "bucketKeys" true "drains" true) | nindent 10 }}
            - {name: config, mountPath: /etc/rmq/chart, readOnly: true}
            - {name: secret, mountPath: /etc/rmq/secret, readOnly: true}
            - {name: store, mountPath: /var/lib/rmq}
            {{- if $.Values.consoleSecret }}
            - {name: console, mountPath: /etc/rmq/console, readOnly: true}
            {{- end }}
          ports:
            - {name: grpc, containerPort: 8081}
            - {name: http, containerPort: 10918}
          resources:
            {{- toYaml $v.resources | nindent 12 }}
          {{- include "rmq.probes" $ | nindent 10 }}
          lifecycle:
            preStop: # until the gRPC Service sends no new connections here
              sleep: {seconds: 2}
      volumes:
        {{- include "rmq.volumes" $ | nindent 8 }}
        - name: config
          configMap: {name: {{ $group.name }}}
        - name: secret
          secret: {secretName: {{ include "rmq.nodeSecret" $ | quote }}}
        {{- if $.Values.bucket.endpoint }}
        {{- include "rmq.bucketVolume" $ | nindent 8 }}
        {{- end }}
        {{- with $.Values.consoleSecret }}
        - name: console
          secret: {secretName: {{ quote . }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: store
      spec:
        {{- include "rmq.claim" $v | nindent 8 }}
{{- end }}
