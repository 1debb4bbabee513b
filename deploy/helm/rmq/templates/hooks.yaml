{{- $name := include "rmq.name" . }}
{{- $brokers := list }}
{{- range (include "rmq.groups" . | fromYaml).groups }}
{{- $brokers = append $brokers .brokerName }}
{{- end }}
{{- $users := list }}
{{- range $i, $user := .Values.users }}
{{- $users = append $users (set (omit $user "secret") "passwordFile" (printf "/etc/rmq/users/%d" $i)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-apply
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
data:
  apply.yaml: {{ dict "brokers" $brokers "topics" .Values.topics "consumerGroups" .Values.consumerGroups "users" $users | toJson | quote }}
  tls.properties: tls.client.trustCertPath=/etc/rmq/tls/ca.crt
---
# Helm waits for it, so an install ends when every broker takes messages.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-apply
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      {{- include "rmq.pod" . | nindent 6 }}
      {{- include "rmq.placement" (list .Values.namesrv "") | indent 6 }}
      containers:
        - name: apply
          command: [mqadmin, apply, --wait=1h, -f, /etc/rmq/chart/apply.yaml, {{ include "rmq.adminFlags" . }}]
          resources: {{ toJson .Values.namesrv.resources }}
          {{- include "rmq.container" . | nindent 10 }}
            - {name: config, mountPath: /etc/rmq/chart, readOnly: true}
            {{- if $users }}
            - {name: users, mountPath: /etc/rmq/users, readOnly: true}
            {{- end }}
      volumes:
        {{- include "rmq.volumes" . | nindent 8 }}
        - name: config
          configMap: {name: {{ $name }}-apply}
        {{- if $users }}
        - name: users
          projected:
            sources:
              {{- range $i, $user := .Values.users }}
              - secret: {name: {{ quote $user.secret }}, items: [{key: password, path: "{{ $i }}"}]}
              {{- end }}
        {{- end }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  {{- include "rmq.pod" . | nindent 2 }}
  {{- include "rmq.placement" (list .Values.namesrv "") | indent 2 }}
  containers:
    - name: check
      command: [mqadmin, checkRoundTrip, --wait=1m, "--grpc={{ include "rmq.host" (list . (print $name "-grpc")) }}:8081", {{ include "rmq.adminFlags" . }}]
      resources: {{ toJson .Values.namesrv.resources }}
      {{- include "rmq.container" . | nindent 6 }}
        - {name: config, mountPath: /etc/rmq/chart, readOnly: true}
  volumes:
    {{- include "rmq.volumes" . | nindent 4 }}
    - name: config
      configMap: {name: {{ $name }}-apply}
