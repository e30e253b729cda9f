{{- /*
A pod that cannot be scheduled or mount its volume has no address, and so no target for HerringboneDown to report.
These alerts compare the targets with the values instead. Takes a list of the root context and the job's matcher.
*/}}
{{- define "herringbone.podAlerts" -}}
{{- $root := index . 0 }}
{{- $job := index . 1 }}
{{- $name := include "herringbone.name" $root }}
{{- $namespace := $root.Release.Namespace }}
{{- $nodes := int $root.Values.replicas }}
{{- $readers := int $root.Values.readers }}
{{- range $root.Values.readerPools }}{{ $readers = add $readers . }}{{ end }}
{{- /* Only the ServiceMonitor is known to add the labels namespace and pod. With them, autoscaled readers cannot hide a missing node. */}}
{{- $sets := list (dict "component" "all" "noun" "pods" "want" (add $nodes $readers) "matchers" $job) }}
{{- if ($root.Values.serviceMonitor).enabled }}
{{- $sets = list
  (dict "component" "node" "noun" "nodes" "want" $nodes "matchers" (printf `%s,namespace=%q,pod=~"%s-[0-9]+"` $job $namespace $name))
  (dict "component" "reader" "noun" "readers" "want" $readers "matchers" (printf `%s,namespace=%q,pod!~"%s-[0-9]+"` $job $namespace $name)) }}
{{- end }}
{{- range $sets }}
{{- if .want }}
- alert: HerringbonePodsMissing
  expr: {{ printf "(count(up{%s}) or vector(0)) < %d" .matchers .want | quote }}
  for: 10m
  labels:
    severity: page
    namespace: {{ quote $namespace }}
    job: {{ $root.Values.prometheusRule.job | default $name | quote }}
    component: {{ .component }}
  annotations:
    summary: {{ printf "Prometheus finds only {{ $value }} of %d %s of %s." .want .noun $name | quote }}
    runbook: docs/runbook.md#herringbonepodsmissing
{{- end }}
{{- end }}
{{- end }}
