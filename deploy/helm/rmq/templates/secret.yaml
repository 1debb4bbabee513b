{{- if not .Values.nodeSecret }}
{{- $name := include "rmq.name" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- $new := dict "accessKey" "node" "secretKey" (randAlphaNum 32) | toJson | b64enc }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep # like the volumes, whose passwords are encrypted with it
data:
  {{- $old | default (dict "innerClientAuthenticationCredentials" $new) | toYaml | nindent 2 }}
{{- end }}
