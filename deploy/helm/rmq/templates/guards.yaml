{{/* Rejects upgrades that would hide messages. It renders nothing. */}}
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
