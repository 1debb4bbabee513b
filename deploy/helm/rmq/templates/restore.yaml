{{/*
Restores the first node of each group before any broker starts. Hooks of an install run once, so a volume that is lost
later is filled by its group, not from the bucket.
*/}}
{{- if and .Values.bucket.restore .Release.IsInstall }}
{{- $_ := required "bucket.restore needs a bucket: set bucket.endpoint" .Values.bucket.endpoint }}
{{- if and .Values.users (not .Values.nodeSecret) }}
{{- fail "the restored users need the former node secret: create that Secret, and name it in nodeSecret" }}
{{- end }}
{{- range $group := (include "rmq.groups" . | fromYaml).groups }}
{{- range $group.pods }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (print "store-" .name) }}
{{- fail (printf "bucket.restore needs new volumes, and store-%s exists: install without it if that has a store, or else delete it" .name) }}
{{- end }}
{{- end }}
{{- $first := (first $group.pods).name }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: store-{{ $first }}
  labels:
    app: {{ $group.name }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: hook-failed # the default would delete a claim that exists
spec:
  {{- include "rmq.claim" $.Values.broker | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $group.name }}-restore
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  {{- /* A file with authentication would be rejected without the node secret. */}}
  {{- include "rmq.brokerFiles" (list (dict "Values" (omit $.Values "users") "Release" $.Release) $group) | trim | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $group.name }}-restore
  labels:
    {{- include "rmq.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: before-hook-creation # its log says up to when messages are back
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      {{- include "rmq.bucketPod" $ | nindent 6 }}
      {{- include "rmq.placement" (list $.Values.broker $group.name) | trim | nindent 6 }}
      containers:
        - name: restore
          command: [mqadmin, store, restore, -c, /etc/rmq/chart/{{ $first }}.conf]
          {{- with get ($.Values.bucket.heads | default dict) $group.brokerName }}
          args: [--head, {{ quote . }}]
          {{- end }}
          resources: {{ toJson $.Values.broker.resources }}
          {{- include "rmq.container" (dict "Values" $.Values "Release" $.Release "Chart" $.Chart "bucketKeys" true) | nindent 10 }}
            - {name: config, mountPath: /etc/rmq/chart, readOnly: true}
            - {name: store, mountPath: /var/lib/rmq}
      volumes:
        # The chart's own Secret does not exist yet, and a restore needs nothing of it.
        {{- range list "home" "tools" "tls" }}
        - {name: {{ . }}, emptyDir: {}}
        {{- end }}
        {{- include "rmq.bucketVolume" $ | nindent 8 }}
        - name: config
          configMap: {name: {{ $group.name }}-restore}
        - name: store
          persistentVolumeClaim: {claimName: store-{{ $first }}}
{{- end }}
{{- end }}
