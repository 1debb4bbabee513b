{{/* What the spec of every pod has. Takes the root. */}}
{{- define "rmq.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* Where a pod may run. Takes the values of its kind, and the label app of the pods that it avoids, if any. */}}
{{- define "rmq.placement" -}}
{{- $v := index . 0 -}}
{{- with $v.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with $v.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- if not (index . 1) }}
{{- else if $v.affinity }}
affinity: {{ toJson $v.affinity }}
{{- else }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {app: {{ index . 1 }}}
{{- end }}
{{- end -}}

{{- define "rmq.image" -}}
{{- $tag := include "rmq.text" .Values.image.tag | default .Chart.AppVersion -}}
{{- printf "%s:%s" .Values.image.repository (required "set image.tag to the tag of the image that you have loaded or pushed" $tag) | quote -}}
{{- end -}}

{{/* What every container has. It ends within the list volumeMounts. Takes the root, with bucketKeys for a broker. */}}
{{- define "rmq.container" -}}
image: {{ include "rmq.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: RMQ_SUPERVISED, value: "yes"}
  {{- if .drains }}
  - {name: RMQ_DRAIN_TIMEOUT_MILLIS, value: "33000"} # the image's is short, for docker stop
  {{- end }}
  # With these two, mqadmin needs no flags in this pod.
  - {name: NAMESRV_ADDR, value: {{ include "rmq.nameServers" . | quote }}}
  - {name: ROCKETMQ_HOME, value: /run/rmq}
  {{- if and .bucketKeys .Values.bucket.endpoint }}
  {{- if eq (include "rmq.bucketKeys" .Values.bucket) "environment" }}
  - {name: AWS_ACCESS_KEY_ID, valueFrom: {secretKeyRef: {name: {{ quote .Values.bucket.secret }}, key: accessKey}}}
  - {name: AWS_SECRET_ACCESS_KEY, valueFrom: {secretKeyRef: {name: {{ quote .Values.bucket.secret }}, key: secretKey}}}
  {{- end }}
  - {name: SSL_CERT_DIR, value: /etc/rmq/bucket}
  {{- end }}
volumeMounts:
  - {name: home, mountPath: /run/rmq}
  - {name: tools, mountPath: /run/rmq/conf, readOnly: true}
  {{- if .Values.tls.secret }}
  - {name: tls, mountPath: /etc/rmq/tls, readOnly: true}
  {{- end }}
  {{- if and .bucketKeys .Values.bucket.endpoint }}
  - {name: bucket, mountPath: /etc/rmq/bucket, readOnly: true}
  {{- if ne (include "rmq.bucketKeys" .Values.bucket) "environment" }}
  - {name: bucket-keys, mountPath: /etc/rmq/bucket-keys, readOnly: true}
  {{- end }}
  {{- end }}
{{- end -}}

{{/* The volumes of rmq.container. Takes the root. */}}
{{- define "rmq.volumes" -}}
- name: home
  emptyDir: {}
- name: tools
  secret:
    secretName: {{ include "rmq.nodeSecret" . | quote }}
    items: [{key: innerClientAuthenticationCredentials, path: tools.yml}]
{{- with .Values.tls.secret }}
- name: tls
  secret: {secretName: {{ quote . }}}
{{- end }}
{{- end -}}

{{/* The source of the bucket's keys: identity, file or environment. Takes the values of the bucket. */}}
{{- define "rmq.bucketKeys" -}}
{{- $identity := .webIdentity | default dict -}}
{{- if not (or $identity.stsEndpoint $identity.roleArn $identity.serviceAccount) -}}
{{- if .reloadKeys }}file{{ else }}environment{{ end -}}
{{- else if .reloadKeys -}}
{{- fail "bucket.webIdentity and bucket.reloadKeys are both set: use one of them" -}}
{{- else -}}
identity
{{- end -}}
{{- end -}}

{{/* rmq.pod for a pod that uses the bucket. Takes the root. */}}
{{- define "rmq.bucketPod" -}}
{{ include "rmq.pod" . }}
{{- if eq (include "rmq.bucketKeys" .Values.bucket) "identity" }}
serviceAccountName: {{ required "bucket.webIdentity.serviceAccount is empty: name the one that the role trusts" .Values.bucket.webIdentity.serviceAccount | quote }}
{{- end }}
{{- end -}}

{{/* The volumes of rmq.container with bucketKeys. Takes the root. */}}
{{- define "rmq.bucketVolume" -}}
{{- $bucket := .Values.bucket -}}
{{- $keys := include "rmq.bucketKeys" $bucket -}}
- name: bucket
  {{- if $bucket.secret }}
  secret: {secretName: {{ quote $bucket.secret }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}
  {{- else }}
  emptyDir: {}
  {{- end }}
{{- if eq $keys "file" }}
- name: bucket-keys
  secret: {secretName: {{ quote $bucket.secret }}, items: [{key: credentials, path: credentials}]}
{{- else if eq $keys "identity" }}
- name: bucket-keys
  projected:
    sources:
      - serviceAccountToken: {path: token, audience: {{ $bucket.webIdentity.audience | default "sts.amazonaws.com" | quote }}}
{{- end }}
{{- end -}}

{{/* The spec of the claim for a store. Takes the values of brokers. */}}
{{- define "rmq.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ .storage }}
{{- end -}}

{{/* The probes of a server. After a crash a broker checks its log before it responds, for up to half an hour. */}}
{{- define "rmq.probes" -}}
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
{{- end -}}

{{/*
A Service that leads to one pod, ready or not. Takes the root, the name of the pod, the suffix of the Service's name and its type.
It ends before its ports.
*/}}
{{- define "rmq.podService" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ index . 1 }}{{ index . 2 }}
  labels:
    {{- include "rmq.labels" (index . 0) | nindent 4 }}
spec:
  type: {{ index . 3 }}
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ index . 1 }}}
{{- end -}}

{{/* What a StatefulSet needs beside it: its headless Service, which Prometheus also uses, and its budget. Takes the root, its name, and its HTTP port. */}}
{{- define "rmq.beside" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ index . 1 }}
  labels:
    {{- include "rmq.labels" (index . 0) | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ index . 1 }}}
  ports:
    - {name: http, port: {{ index . 2 }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ index . 1 }}
  labels:
    {{- include "rmq.labels" (index . 0) | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ index . 1 }}}
{{- end -}}

{{/* The flags of mqadmin for a cluster that may require TLS. Takes the root. */}}
{{- define "rmq.adminFlags" -}}
--cluster-name={{ .Values.clusterName }}{{ if .Values.tls.secret }}, --tls-config-file=/etc/rmq/chart/tls.properties{{ end }}
{{- end -}}
