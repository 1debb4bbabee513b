{{- $name := printf "%s-namesrv" (include "rmq.name" .) }}
{{- $v := .Values.namesrv }}
{{- $own := dict "listenPort" 9876 "bindAddress" "0.0.0.0" "httpPort" 9883 "kvConfigPath" "/run/rmq/kvConfig.json" }}
{{- $outside := .Values.external.remoting }}
{{- if $outside.host }}
{{- $_ := set $own "externalListenPort" 9877 }}
{{- end }}
{{- $file := include "rmq.properties" (list . "namesrv.config" $v.config $own) | trim }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
data:
  namesrv.conf: |
    {{- $file | nindent 4 }}
{{- range $i := until (int $v.replicas) }}
---
{{ include "rmq.podService" (list $ (printf "%s-%d" $name $i) "" "ClusterIP") }}
  ports:
    - {name: namesrv, port: 9876}
{{- if $outside.host }}
---
{{ include "rmq.podService" (list $ (printf "%s-%d" $name $i) "-external" "NodePort") }}
  ports:
    - {name: external, port: 9877, nodePort: {{ add $outside.firstPort $i }}}
{{- end }}
{{- end }}
---
{{ include "rmq.beside" (list . $name 9883) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ int $v.replicas }}
  podManagementPolicy: Parallel
  minReadySeconds: 5 # for the brokers to register again before the next one stops
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels:
        app: {{ $name }}
        app.kubernetes.io/component: namesrv
        {{- include "rmq.labels" . | nindent 8 }}
      annotations:
        {{- dict "checksum/config" (sha256sum $file) "rmq/tls-stage" (include "rmq.tlsStage" .) "prometheus.io/scrape" "true" "prometheus.io/port" "9883" | merge (dict) $v.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "rmq.pod" . | nindent 6 }}
      {{- include "rmq.placement" (list $v $name) | trim | nindent 6 }}
      containers:
        - name: namesrv
          command: [mqnamesrv, --strict-config, -c, /etc/rmq/chart/namesrv.conf, --config-dir=/etc/rmq/secret]
          {{- include "rmq.container" . | nindent 10 }}
            - {name: config, mountPath: /etc/rmq/chart, readOnly: true}
            - {name: secret, mountPath: /etc/rmq/secret, readOnly: true}
          ports:
            - {name: namesrv, containerPort: 9876}
            - {name: http, containerPort: 9883}
          resources:
            {{- toYaml $v.resources | nindent 12 }}
          {{- include "rmq.probes" . | nindent 10 }}
      volumes:
        {{- include "rmq.volumes" . | nindent 8 }}
        - name: config
          configMap: {name: {{ $name }}}
        - name: secret
          secret: {secretName: {{ include "rmq.nodeSecret" . | quote }}}
