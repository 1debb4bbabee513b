{{/* Rejects upgrades that would hide messages or stop the cluster. It renders nothing. */}}
{{- $name := include "rmq.name" . }}
{{- with (lookup "apps/v1" "StatefulSet" .Release.Namespace $name).spec }}
{{- if ne (eq (int .replicas) 3) (eq $.Values.replication "raft") | and (gt (int .replicas) 0) }}
{{- fail "replication cannot change between raft and the other modes, whose stores differ: install another release and move the topics (docs/OPERATIONS.md)" }}
{{- end }}
{{- end }}
{{- $next := printf "%s-%s" $name (substr (int .Values.groups) (int (add1 .Values.groups)) "abcdefghijklmnopqrstuvwxyz-") }}
{{- with (lookup "apps/v1" "StatefulSet" .Release.Namespace $next).metadata }}
{{- if eq (dig "labels" "app.kubernetes.io/instance" "" .) $.Release.Name }}
{{- fail (printf "groups=%d would stop %s, whose messages no consumer could read then: raise it, or move its topics away and delete that StatefulSet first" (int $.Values.groups) $next) }}
{{- end }}
{{- end }}
{{- $stage := include "rmq.tlsStage" . | int }}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- $has := dig "annotations" "rmq/tls-stage" "" .metadata }}
{{- $isOurs := eq (dig "labels" "app.kubernetes.io/instance" "" .metadata) $.Release.Name }}
{{- if and $has $isOurs $.Release.IsUpgrade (has (sub $stage $has | toString) (list "-3" "-2" "2" "3")) }}
{{- fail (printf "pod %s is at stage %s of TLS and could not reach one at stage %d: go one stage at a time, each with helm upgrade --wait (docs/KUBERNETES.md)" .metadata.name $has $stage) }}
{{- end }}
{{- end }}
{{- if and .Release.IsUpgrade (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- range list .Values.nodeSecret .Values.tls.secret .Values.consoleSecret .Values.bucket.secret | compact }}
{{- if not (lookup "v1" "Secret" $.Release.Namespace .) }}
{{- fail (printf "there is no Secret %s, and no pod would start: create it first" .) }}
{{- end }}
{{- end }}
{{- end }}
