{{- /* Rejects values that the nodes cannot work with, before anything is applied. */}}
{{- define "herringbone.checkNodes" -}}
{{- $config := .Values.config | default dict }}
{{- if gt (int .Values.replicas) 1 }}
{{- if not (and $config.catalog $config.bucket (include "herringbone.replicated" .)) }}
{{- fail "more than one replica requires config.catalog, config.bucket and config.cluster.replicas of at least 2; see production.yaml in the chart for an example" }}
{{- end }}
{{- if .Values.existingClaim }}
{{- fail (printf "existingClaim works only with one replica; a cluster uses the claims data-%s-ORDINAL" (include "herringbone.name" .)) }}
{{- end }}
{{- end }}
{{- if (.Values.migration).enabled }}
{{- if not .Values.nodeNames }}
{{- fail "migration.enabled requires nodeNames, so that the node keeps its name when you add replicas; set nodeNames: pod if the release was installed with one replica" }}
{{- end }}
{{- if not (or $config.catalog $config.bucket) }}
{{- fail "migration.enabled requires a destination in config.catalog and config.bucket" }}
{{- end }}
{{- if and (eq (int .Values.replicas) 1) (gt (int ($config.cluster).replicas) 1) }}
{{- fail "one replica has no quorum: migrate with config.cluster.replicas: 1, and raise it together with replicas afterwards" }}
{{- end }}
{{- end }}
{{- if and (eq (include "herringbone.scheme" .) "http") (ne (toString .Values.insecure) "true") }}
{{- if include "herringbone.flag" (list . "web.config.file") }}
{{- fail "the chart cannot read your web configuration file: set insecure: false if it enables TLS and authentication, and insecure: true otherwise" }}
{{- end }}
{{- fail "the nodes require TLS and authentication: see secure.yaml in the chart, or set insecure=true to let anyone who can reach them read and write all data" }}
{{- end }}
{{- end }}

{{- /* The flags of a node, and of its migration. */}}
{{- define "herringbone.nodeArgs" -}}
{{- $host := include "herringbone.host" (list . "$(POD)" "$(NAMESPACE)") -}}
{{ include "herringbone.args" . }}
{{- if not (include "herringbone.flag" (list . "shutdown.timeout")) }}
- --shutdown.timeout=60s
{{- end }}
{{- if (.Values.grpc).enabled }}
{{ include "herringbone.ownFlag" (list . "web.grpc-listen-address" "0.0.0.0:4317") }}
{{- end }}
{{- if eq (include "herringbone.nodeNames" .) "dns" }}
# Set the name explicitly because hostnames are limited to 64 characters.
{{ include "herringbone.ownFlag" (list . "catalog.node" $host) }}
{{- end }}
{{- if gt (int .Values.replicas) 1 }}
{{ include "herringbone.ownFlag" (list . "cluster.advertise" (print $host ":9295")) }}
{{- end }}
{{- if .Values.zoneLabel }}
{{ include "herringbone.ownFlag" (list . "cluster.zone" "$(POD_ZONE)") }}
{{- end }}
{{- end }}

{{- define "herringbone.nodeEnv" -}}
- { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
{{- if gt (int .Values.replicas) 1 }}
# The ordinal selects the shard, so scaling down stops the nodes of the last shard.
- { name: HERRINGBONE_CLUSTER_ORDINAL, valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } } }
# Only pod 0 creates a store. It may hold the history of a single node, which an empty store would hide.
- { name: HERRINGBONE_CATALOG_WAIT_FOR_STORE, value: "true" }
{{- end }}
{{- with .Values.zoneLabel }}
- { name: POD_ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['{{ . }}']" } } }
{{- end }}
{{ include "herringbone.env" . }}
{{- end }}
