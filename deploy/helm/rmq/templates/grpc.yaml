{{- $v := .Values.external.grpc }}
{{- if and $v.nodePort (eq $v.type "ClusterIP") }}
{{- fail "external.grpc.nodePort has no effect on a ClusterIP: set external.grpc.type=NodePort" }}
{{- end }}
# Every broker serves gRPC clients for the whole cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rmq.name" . }}-grpc
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
  {{- with $v.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ $v.type }}
  selector:
    app.kubernetes.io/component: broker
    {{- include "rmq.labels" . | nindent 4 }}
  ports:
    - {name: grpc, port: 8081{{ with $v.nodePort }}, nodePort: {{ int . }}{{ end }}}
