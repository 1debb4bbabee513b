{{/*
A property file. Takes the root, the name of the value with the user's keys, those keys, and the keys of the chart.
A key that the chart sets is rejected, since one of the two values would have no effect.
*/}}
{{- define "rmq.properties" -}}
{{- $root := index . 0 -}}
{{- $given := index . 2 -}}
{{- $own := index . 3 -}}
{{- with $root.Values.tls.secret -}}
{{- $own = merge (dict "tls.server.mode" $root.Values.tls.mode "tls.server.certPath" "/etc/rmq/tls/tls.crt" "tls.server.keyPath" "/etc/rmq/tls/tls.key") $own -}}
{{- end -}}
{{- range $key, $_ := $given -}}
{{- if hasKey $own $key -}}
{{- fail (printf "%s.%s is set by the chart: see values.yaml for the value that decides it" (index $ 1) $key) -}}
{{- end -}}
{{- if has $key (list "innerClientAuthenticationCredentials" "formerNodeCredentials" "initAuthenticationUser" "tls.server.keyPassword" "objectStoreAccessKey" "objectStoreSecretKey") -}}
{{- fail (printf "%s.%s would be readable in a ConfigMap: put it into the Secret of nodeSecret" (index $ 1) $key) -}}
{{- end -}}
{{- end -}}
{{- range $keys := list $own $given -}}
{{- range $key, $value := $keys }}
{{ $key }}={{ include "rmq.text" $value | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* How far TLS is turned on, from 0 to 3. Pods that are one stage apart still reach each other. Takes the root. */}}
{{- define "rmq.tlsStage" -}}
{{- if not .Values.tls.secret }}0
{{- else if eq .Values.tls.mode "enforcing" }}3
{{- else if eq (toString .Values.broker.config.useTLS) "true" }}2
{{- else }}1
{{- end -}}
{{- end -}}

{{/* A value as text. Helm would print a large number with an exponent. */}}
{{- define "rmq.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end -}}
{{- end -}}

{{/* The file of each pod of a group, as the data of a ConfigMap. Takes the root and the group. */}}
{{- define "rmq.brokerFiles" -}}
{{- $root := index . 0 -}}
{{- $group := index . 1 -}}
{{- $v := $root.Values -}}
{{- $peers := list -}}
{{- range $i, $pod := $group.pods -}}
{{- $peers = append $peers (printf "n%d-%s:40911" $i (include "rmq.host" (list $root $pod.name))) -}}
{{- end -}}
{{- range $i, $pod := $group.pods -}}
{{- $host := include "rmq.host" (list $root $pod.name) -}}
{{- $own := dict
  "brokerClusterName" $v.clusterName
  "brokerName" $group.brokerName
  "brokerIP1" $host
  "brokerIP2" $host
  "bindAddress" "0.0.0.0"
  "listenPort" $pod.port
  "haListenPort" (add1 $pod.port)
  "grpcServerPort" 8081
  "httpPort" 10918
  "namesrvAddr" (include "rmq.nameServers" $root)
  "storePathRootDir" "/var/lib/rmq/store"
  "flushDiskType" (printf "%s_FLUSH" (upper $v.flush))
  "enableDLegerCommitLog" (eq $v.replication "raft")
-}}
{{- if eq $v.replication "raft" -}}
{{- $own = merge (dict "dLegerGroup" $group.brokerName "dLegerPeers" (join ";" $peers) "dLegerSelfId" (printf "n%d" $i)) $own -}}
{{- else -}}
{{- $_ := set $own "brokerId" $i -}}
{{- $_ = set $own "brokerRole" (ternary (ternary "SYNC_MASTER" "ASYNC_MASTER" (eq $v.replication "sync")) "SLAVE" (eq $i 0)) -}}
{{- end -}}
{{- if $v.external.remoting.host -}}
{{- $_ := set $own "externalAddress" (include "rmq.outside" (list $root $pod.nodePort)) -}}
{{- end -}}
{{- if $v.tls.secret -}}
{{- $own = merge (dict "tls.client.trustCertPath" "/etc/rmq/tls/ca.crt") $own -}}
{{- end -}}
{{- with $v.bucket -}}
{{- $keys := include "rmq.bucketKeys" . -}}
{{- if and (ne $keys "environment") (not .endpoint) -}}
{{- fail "bucket.webIdentity and bucket.reloadKeys need a bucket: set bucket.endpoint" -}}
{{- end -}}
{{- if .endpoint -}}
{{- if eq $keys "identity" -}}
{{- $own = merge (dict
  "objectStoreWebIdentityTokenFile" "/etc/rmq/bucket-keys/token"
  "objectStoreStsEndpoint" (required "bucket.webIdentity.stsEndpoint is empty: name the token service" .webIdentity.stsEndpoint)
  "objectStoreRoleArn" (.webIdentity.roleArn | default "")
) $own -}}
{{- else -}}
{{- $_ := required "bucket.secret is empty: name a Secret with the bucket's keys, or set bucket.webIdentity" .secret -}}
{{- end -}}
{{- if eq $keys "file" -}}
{{- $own = merge (dict "objectStoreCredentialsFile" "/etc/rmq/bucket-keys/credentials") $own -}}
{{- end -}}
{{- $own = merge (dict
  "objectStoreEndpoint" .endpoint
  "objectStoreBucket" (required "bucket.name is empty: name an existing bucket" .name)
  "objectStoreRegion" .region
  "objectStorePrefix" .prefix
  "tieredStoreFileReservedTime" .hours
) $own -}}
{{- end -}}
{{- end -}}
{{- if $v.consoleSecret -}}
{{- $_ := set $own "consolePasswordFile" "/etc/rmq/console/passwords" -}}
{{- end -}}
{{- if $v.users -}}
{{- $own = merge (dict "authenticationEnabled" true "authorizationEnabled" true) $own -}}
{{- end }}
{{ $pod.name }}.conf: |
  {{- include "rmq.properties" (list $root "broker.config" $v.broker.config $own) | trim | nindent 2 }}
{{- end -}}
{{- end -}}
