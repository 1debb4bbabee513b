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
  {{- /* A load balancer can hide the address of a client from the brokers, so it has to apply their rule itself. */}}
  {{- $private := list "10.0.0.0/8" "172.16.0.0/12" "192.168.0.0/16" "100.64.0.0/10" }}
  {{- $own := hasKey ($v.annotations | default dict) "service.beta.kubernetes.io/load-balancer-source-ranges" }}
  {{- if and (eq $v.type "LoadBalancer") (or $v.sourceRanges (not (or .Values.users $own))) }}
  loadBalancerSourceRanges: {{ $v.sourceRanges | default $private | toJson }}
  {{- end }}
  selector:
    app.kubernetes.io/component: broker
    {{- include "rmq.labels" . | nindent 4 }}
  ports:
    - {name: grpc, port: 8081{{ with $v.nodePort }}, nodePort: {{ int . }}{{ end }}}
