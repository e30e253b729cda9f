{{- /* The name of the objects, and the label app.kubernetes.io/name of the pods. */}}
{{- define "herringbone.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- /* Selects all nodes and readers. The name alone could also match the pods of another application. */}}
{{- define "herringbone.selector" -}}
matchLabels: { app.kubernetes.io/name: {{ include "herringbone.name" . }} }
matchExpressions:
  - { key: app.kubernetes.io/component, operator: In, values: [node, reader{{ range $pool, $_ := .Values.readerPools }}, reader-{{ $pool }}{{ end }}] }
{{- end }}

{{- /* The DNS name of a node. Takes a list of the root context, the pod and the namespace. */}}
{{- define "herringbone.host" -}}
{{ index . 1 }}.{{ include "herringbone.name" (index . 0) }}-nodes.{{ index . 2 }}.svc.{{ (index . 0).Values.clusterDomain }}
{{- end }}

{{- define "herringbone.image" -}}
{{- $tag := .Values.image.tag }}
{{- /* Helm reads a number in a values file as a float, which it would print with an exponent. */}}
{{- if and (kindIs "float64" $tag) (eq $tag (floor $tag)) }}{{ $tag = printf "%.0f" $tag }}{{ end -}}
{{ .Values.image.repository }}{{ with $tag }}:{{ . }}{{ end }}
{{- end }}

{{- /* The value of a flag in args, or else of its variable in extraEnv. Takes a list of the root context and the flag's name. */}}
{{- define "herringbone.flag" -}}
{{- $values := (index . 0).Values }}
{{- $prefix := printf "--%s=" (index . 1) }}
{{- $variable := print "HERRINGBONE_" (index . 1 | replace "." "_" | replace "-" "_" | upper) }}
{{- $value := "" }}
{{- $previous := "" }}
{{- range $values.args | default list | toStrings }}
{{- if eq (print $previous "=") $prefix }}{{ $value = . }}{{ end }}
{{- if hasPrefix $prefix . }}{{ $value = trimPrefix $prefix . }}{{ end }}
{{- $previous = . }}
{{- end }}
{{- if eq (print $previous "=") $prefix }}{{ fail (printf "%s in args needs a value" $previous) }}{{ end }}
{{- range $values.extraEnv }}
{{- if and (not $value) (eq .name $variable) }}
{{- if .valueFrom }}{{ fail (printf "the chart depends on %s, so set it in extraEnv with value, not valueFrom" $variable) }}{{ end }}
{{- $value = .value | default "" }}
{{- end }}
{{- end }}
{{- $value }}
{{- end }}

{{- /* A flag that the chart sets. A node rejects a repeated flag. Takes a list of the root context, the name and the value. */}}
{{- define "herringbone.ownFlag" -}}
{{- $flag := print "--" (index . 1) }}
{{- range (index . 0).Values.args }}
{{- if hasPrefix (print $flag "=") (print . "=") }}{{ fail (printf "the chart sets %s, so remove it from args" $flag) }}{{ end }}
{{- end -}}
- {{ $flag }}={{ index . 2 }}
{{- end }}

{{- /* The shutdown timeout in seconds. Takes a list of the root context and the default duration. */}}
{{- define "herringbone.shutdownSeconds" -}}
{{- $timeout := include "herringbone.flag" (list (index . 0) "shutdown.timeout") | default (index . 1) }}
{{- toDate "2006-01-02T15Z07" "1970-01-01T00Z" | mustDateModify $timeout | unixEpoch }}
{{- end }}

{{- /* Not empty if an address is reachable only from within the pod. */}}
{{- define "herringbone.loopback" -}}
{{- if regexMatch `^(127\.|localhost:|\[::1\])` . }}true{{ end }}
{{- end }}

{{- /* The ports for SQL clients that the configuration enables, by name. A port in a variable is unknown to the chart. */}}
{{- define "herringbone.sqlPorts" -}}
{{- range $name, $block := pick (.Values.config | default dict) "postgres" "flight" }}
{{- $address := ($block).listen | default "" | toString }}
{{- if and $address (not (hasSuffix "}" $address)) (not (include "herringbone.loopback" $address)) }}
{{ $name }}: {{ regexFind ":[0-9]+$" $address | trimPrefix ":" | required (printf "config.%s.listen must end with a port number, such as 0.0.0.0:5433" $name) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The prefix of all HTTP paths, such as /metrics-store. Usually empty. */}}
{{- define "herringbone.prefix" -}}
{{- $external := urlParse (include "herringbone.flag" (list . "web.external-url")) }}
{{- with include "herringbone.flag" (list . "web.route-prefix") | default $external.path | trimAll "/" }}/{{ . }}{{ end }}
{{- end }}

{{- /* The web configuration file that the chart generates. Empty if there is none. */}}
{{- define "herringbone.webConfig" -}}
{{- $web := deepCopy (.Values.webConfig | default dict) }}
{{- if include "herringbone.flag" (list . "web.config.file") }}
{{- if $web }}{{ fail "set either webConfig or --web.config.file in args, not both" }}{{ end }}
{{- else }}
{{- if (.Values.tls).secret }}
{{- $files := dict "cert_file" "/etc/herringbone/tls/tls.crt" "key_file" "/etc/herringbone/tls/tls.key" }}
{{- $web = merge $web (dict "tls_server_config" $files) }}
{{- end }}
{{- with $web }}{{ toYaml . }}{{ end }}
{{- end }}
{{- end }}

{{- /* A node with insecure: false starts only with TLS, wherever that is configured. */}}
{{- define "herringbone.scheme" -}}
{{- if or (.Values.tls).secret (.Values.webConfig).tls_server_config (eq (toString .Values.insecure) "false") }}https{{ else }}http{{ end }}
{{- end }}

{{- define "herringbone.config" -}}
{{- $config := deepCopy (.Values.config | default dict) }}
{{- if (.Values.clusterTLS).secret }}
{{- $dir := "/etc/herringbone/cluster-tls/" }}
{{- $files := dict "cert_file" (print $dir "tls.crt") "key_file" (print $dir "tls.key") "ca_file" (print $dir "ca.crt") }}
{{- $_ := set $config "cluster" (merge $files (omit ($config.cluster | default dict) "insecure")) }}
{{- end }}
{{- $isOpen := and (eq (toString .Values.insecure) "true") (ne (toString ($config.tenants).mode) "token") (not $config.tokens) }}
{{- if and ($config.cluster).insecure (not $isOpen) (not (.Values.clusterTLS).allowInsecure) }}
{{- fail "clients must authenticate, but config.cluster.insecure lets anyone who can reach the cluster port read and write all data; set clusterTLS.secret, or clusterTLS.allowInsecure=true if your network plugin enforces the NetworkPolicy" }}
{{- end }}
{{- if eq (toString ($config.tenants).mode) "false" }}
{{- /* Helm reads an unquoted off as false. */}}
{{- $_ := set $config.tenants "mode" "off" }}
{{- end }}
{{- with and (include "herringbone.replicated" .) ($config.cluster).listen }}
{{- /* A closing brace ends a variable that the node expands. */}}
{{- if or (not (regexMatch `(:9295|\})$` (toString .))) (include "herringbone.loopback" (toString .)) }}
{{- fail (printf "config.cluster.listen is %v, but other nodes connect to port 9295 of the pod's address" .) }}
{{- end }}
{{- end }}
{{- if gt (int .Values.replicas) 1 }}
{{- $_ := set $config "cluster" (merge (dict) ($config.cluster | default dict) (dict "listen" "0.0.0.0:9295")) }}
{{- end }}
{{- range $token := $config.tokens }}
{{- if not $token.file }}
{{- if not $.Values.tokenSecret }}{{ fail (printf "the token %v has no file; set tokenSecret to a Secret with that key" $token.name) }}{{ end }}
{{- if not (regexMatch `^[-._a-zA-Z0-9]+$` (toString $token.name)) }}
{{- fail (printf "the token name %q cannot be a key of a Secret; set its file to /etc/herringbone/tokens/KEY" (toString $token.name)) }}
{{- end }}
{{- $_ := set $token "file" (print "/etc/herringbone/tokens/" $token.name) }}
{{- end }}
{{- end }}
{{- if .Values.ruleGroups }}
{{- $_ := set $config "rule_files" (append ($config.rule_files | default list) "/etc/herringbone/rule-groups/*.yml") }}
{{- $_ := set $config "rules" (mergeOverwrite (dict "watch_files" true) ($config.rules | default dict)) }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{- /* Not empty if the configuration makes the nodes form a cluster. A string is a variable that the node expands. */}}
{{- define "herringbone.replicated" -}}
{{- $factor := ((.Values.config).cluster).replicas }}
{{- if or (gt (int $factor) 1) (contains "$" (toString $factor)) }}true{{ end }}
{{- end }}

{{- /* "pod" or "dns". A renamed node cannot open its volume, so an upgrade keeps the names of the installed release. */}}
{{- define "herringbone.nodeNames" -}}
{{- if .Values.nodeNames }}{{ .Values.nodeNames }}
{{- else }}
{{- $dns := gt (int .Values.replicas) 1 }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "herringbone.name" .) }}
{{- $dns = contains (printf "--catalog.node=$(POD).%s-nodes." (include "herringbone.name" $)) (toJson .spec.template.spec.containers) }}
{{- end }}
{{- ternary "dns" "pod" $dns }}
{{- end }}
{{- end }}

{{- define "herringbone.args" -}}
{{- $address := include "herringbone.flag" (list . "web.listen-address") | default ":9201" }}
{{- if or (not (hasSuffix ":9201" $address)) (include "herringbone.loopback" $address) }}
{{- fail (printf "--web.listen-address is %s, but the probes and Services connect to port 9201 of the pod's address" $address) }}
{{- end -}}
{{ include "herringbone.ownFlag" (list . "config.file" "/etc/herringbone/config/adapter.yml") }}
{{- if include "herringbone.webConfig" . }}
- --web.config.file=/etc/herringbone/web/web.yml
{{- end }}
{{- range .Values.args }}
{{- $arg := . }}
{{- if and (kindIs "float64" .) (eq . (floor .)) }}{{ $arg = printf "%.0f" . }}{{ end }}
- {{ $arg | quote }}
{{- end }}
{{- end }}

{{- define "herringbone.env" -}}
{{- /* Always set, because the images up to 0.10.0 set it to true. */ -}}
- { name: HERRINGBONE_WEB_INSECURE_ALLOW_UNAUTHENTICATED, value: "{{ eq (toString .Values.insecure) "true" }}" }
{{- with .Values.secret }}
- { name: AWS_ACCESS_KEY_ID, valueFrom: { secretKeyRef: { name: {{ . }}, key: s3-access-key, optional: true } } }
- { name: AWS_SECRET_ACCESS_KEY, valueFrom: { secretKeyRef: { name: {{ . }}, key: s3-secret-key, optional: true } } }
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- /* A probe's action. Takes a list of the root context and "writes", "queries", or "" for liveness. */}}
{{- define "herringbone.probe" -}}
{{- $root := index . 0 }}
{{- $ready := index . 1 }}
{{- $prefix := include "herringbone.prefix" $root }}
{{- $tls := (include "herringbone.webConfig" $root | fromYaml).tls_server_config | default dict }}
{{- $ownFile := include "herringbone.flag" (list $root "web.config.file") }}
{{- $probes := $root.Values.probes | default dict }}
{{- if and $tls.client_allowed_sans (not $probes.certFile) }}
{{- fail "client_allowed_sans also applies to the probes; set probes.certFile and probes.keyFile to a certificate with one of those names" }}
{{- end }}
{{- if or $ownFile $tls.client_allowed_sans (hasPrefix "Require" ($tls.client_auth_type | default "")) -}}
exec: # The kubelet can neither read the web configuration nor present a client certificate.
  command:
    - herringbone
    - check-health
    - --url= # Overrides HERRINGBONE_URL.
    - --web.config.file={{ $ownFile | default "/etc/herringbone/web/web.yml" }}
    - --web.route-prefix={{ $prefix | default "/" }}
    - --cert-file={{ $probes.certFile | default $tls.cert_file }}
    - --key-file={{ $probes.keyFile | default $tls.key_file }}
    {{- with $ready }}
    - --ready={{ . }}
    {{- end }}
{{- else -}}
httpGet: { path: "{{ $prefix }}/-/{{ with $ready }}ready?for={{ . }}{{ else }}healthy{{ end }}", port: http, scheme: {{ include "herringbone.scheme" $root | upper }} }
{{- end }}
{{- end }}

{{- /* Pod metadata. Takes a list of the root context and the component. */}}
{{- define "herringbone.podMetadata" -}}
{{- $root := index . 0 -}}
labels:
  app.kubernetes.io/name: {{ include "herringbone.name" $root }}
  app.kubernetes.io/component: {{ index . 1 }}
  {{- with $root.Values.podLabels }}
  {{- range $label, $_ := pick . "app.kubernetes.io/name" "app.kubernetes.io/component" }}
  {{- fail (printf "the chart selects pods by the label %s, so remove it from podLabels" $label) }}
  {{- end }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
annotations:
  {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "9201" "prometheus.io/scheme" (include "herringbone.scheme" $root) "prometheus.io/path" (print (include "herringbone.prefix" $root) "/metrics") }}
  {{- merge (dict) ($root.Values.podAnnotations | default dict) $scrape | toYaml | nindent 2 }}
  checksum/config: {{ include "herringbone.config" $root | sha256sum }} # A configuration change triggers a rolling restart.
{{- end }}

{{- define "herringbone.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ if .name }}{{ .name }}{{ else if .create }}{{ include "herringbone.name" $ }}{{ end }}{{ end }}
{{- end }}

{{- /* Settings shared by all pods. The security contexts repeat their defaults for helm upgrade --reuse-values, which ignores values.yaml. */}}
{{- define "herringbone.pod" -}}
{{- $default := fromYaml "{ runAsNonRoot: true, runAsUser: 9201, fsGroup: 9201, seccompProfile: { type: RuntimeDefault } }" -}}
securityContext: {{- .Values.podSecurityContext | default $default | toYaml | nindent 2 }}
{{- with include "herringbone.serviceAccount" . }}
serviceAccountName: {{ . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
{{- if $value }}
{{ dict $key $value | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The Secrets to mount, by the name of their directory in /etc/herringbone. */}}
{{- define "herringbone.secrets" -}}
{{- with .Values.secret }}
secret: {{ quote . }}
{{- end }}
{{- with (.Values.tls).secret }}
tls: {{ quote . }}
{{- end }}
{{- with (.Values.clusterTLS).secret }}
cluster-tls: {{ quote . }}
{{- end }}
{{- with .Values.tokenSecret }}
tokens: {{ quote . }}
{{- end }}
{{- if include "herringbone.webConfig" . }}
web: {{ include "herringbone.name" . }}-web
{{- end }}
{{- end }}

{{- /* Container settings shared by nodes and readers. */}}
{{- define "herringbone.server" -}}
lifecycle: # Wait for the pod to be removed from the Service endpoints.
  preStop: { sleep: { seconds: 5 } }
livenessProbe:
  {{- include "herringbone.probe" (list . "") | nindent 2 }}
  timeoutSeconds: 5
{{ include "herringbone.container" . }}
{{- end }}

{{- /* Settings shared by all containers that run our image. */}}
{{- define "herringbone.container" -}}
image: {{ include "herringbone.image" . }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- $default := fromYaml "{ allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }" }}
securityContext: {{- .Values.securityContext | default $default | toYaml | nindent 2 }}
{{- with .Values.extraEnvFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
volumeMounts:
  - { name: data, mountPath: /data }
  - { name: tmp, mountPath: /tmp }
  - { name: config, mountPath: /etc/herringbone/config, readOnly: true }
  {{- range $name, $_ := include "herringbone.secrets" . | fromYaml }}
  - { name: {{ $name }}, mountPath: /etc/herringbone/{{ $name }}, readOnly: true }
  {{- end }}
  {{- if .Values.ruleGroups }}
  - { name: rule-groups, mountPath: /etc/herringbone/rule-groups, readOnly: true }
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- define "herringbone.volumes" -}}
- { name: tmp, emptyDir: {} }
- { name: config, configMap: { name: {{ include "herringbone.name" . }} } }
{{- range $name, $secret := include "herringbone.secrets" . | fromYaml }}
- { name: {{ $name }}, secret: { secretName: {{ $secret }} } }
{{- end }}
{{- if .Values.ruleGroups }}
- { name: rule-groups, configMap: { name: {{ include "herringbone.name" . }}-rule-groups } }
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}
