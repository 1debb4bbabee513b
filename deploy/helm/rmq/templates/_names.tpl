{{/* The beginning of every name. It leaves room for suffixes and for the hash in the label of a pod's revision. */}}
{{- define "rmq.name" -}}
{{- $name := ternary .Release.Name (printf "%s-rmq" .Release.Name) (contains "rmq" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" $name) -}}
{{- fail (printf "%s cannot begin the name of a Service: give the release a name of at most 36 letters, digits and dashes that begins with a letter" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "rmq.labels" -}}
app.kubernetes.io/name: rmq
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "rmq.nodeSecret" -}}
{{- .Values.nodeSecret | default (include "rmq.name" .) -}}
{{- end -}}

{{/* The name of a Service, as pods of any namespace resolve it. Takes the root and the name. */}}
{{- define "rmq.host" -}}
{{- index . 1 }}.{{ (index . 0).Release.Namespace }}.svc
{{- end -}}

{{- define "rmq.nameServers" -}}
{{- $all := list -}}
{{- range until (int .Values.namesrv.replicas) -}}
{{- $all = append $all (printf "%s:9876" (include "rmq.host" (list $ (printf "%s-namesrv-%d" (include "rmq.name" $) .)))) -}}
{{- end -}}
{{- join ";" $all -}}
{{- end -}}

{{/* The address of a node port for clients outside the cluster. Takes the root and the port. */}}
{{- define "rmq.outside" -}}
{{- $host := (index . 0).Values.external.remoting.host -}}
{{- ternary (printf "[%s]" $host) $host (contains ":" $host) }}:{{ index . 1 | int }}
{{- end -}}

{{/*
The groups as YAML: the name of each StatefulSet, its brokerName, and the name, port and node port of each pod.
A pod keeps the port of its Service, which in releases up to 0.4 could be its node port: a Service changes at once, and
would lose the pods that are yet to be replaced.
*/}}
{{- define "rmq.groups" -}}
{{- $size := get (dict "none" 1 "async" 2 "sync" 2 "raft" 3) .Values.replication -}}
{{- $outside := .Values.external.remoting -}}
groups:
{{- range $g := until (int .Values.groups) }}
{{- $letter := substr $g (int (add1 $g)) "abcdefghijklmnopqrstuvwxyz" }}
{{- $name := printf "%s%s" (include "rmq.name" $) (ternary "" (print "-" $letter) (eq $g 0)) }}
  - name: {{ $name }}
    brokerName: broker-{{ $letter }}
    pods:
    {{- range $i := until $size }}
      - name: {{ $name }}-{{ $i }}
        {{- $port := 10911 }}
        {{- range dig "spec" "ports" list (lookup "v1" "Service" $.Release.Namespace (printf "%s-%d" $name $i)) }}
        {{- if eq .name "broker" }}{{ $port = int .port }}{{ end }}
        {{- end }}
        port: {{ $port }}
        nodePort: {{ add $outside.firstPort 12 (mul 4 (add (mul $g $size) $i)) }}
    {{- end }}
{{- end }}
{{- end -}}
