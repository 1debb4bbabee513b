{{- $name := include "rmq.name" . }}
{{- $v := .Values.monitoring }}
{{- $labels := include "rmq.labels" . | fromYaml | merge (dict) $v.labels }}
{{- if $v.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels:
      {{- include "rmq.labels" . | nindent 6 }}
  endpoints:
    - port: http
      relabelings:
        - {action: replace, targetLabel: job, replacement: rmq} # as the alerts and the dashboard expect
{{- end }}
{{- if $v.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
{{- if $v.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels: {{ merge (dict) $labels (dict "grafana_dashboard" "1") | toJson }}
data:
  rmq.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
