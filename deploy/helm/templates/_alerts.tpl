{{- /*
A pod that cannot be scheduled or mount its volume has no address, and so no target for HerringboneDown to report.
These alerts compare the targets with the values instead. Takes a list of the root context and the job's matcher.
*/}}
{{- define "herringbone.podAlerts" -}}
{{- $root := index . 0 }}
{{- $job := index . 1 }}
{{- $name := include "herringbone.name" $root }}
{{- $namespace := $root.Release.Namespace }}
{{- $sets := list
  (dict "component" "node" "service" $name "want" (int $root.Values.replicas))
  (dict "component" "reader" "service" (print $name "-queries") "want" (int $root.Values.readers)) }}
{{- range $pool, $count := $root.Values.readerPools }}
{{- $sets = append $sets (dict "component" (print "reader-" $pool) "service" (print $name "-queries-" $pool) "want" (int $count)) }}
{{- end }}
{{- /* Each Service is counted separately, so that autoscaled readers hide nothing. Only the ServiceMonitor is known to add the labels for that. */}}
{{- if not ($root.Values.serviceMonitor).enabled }}
{{- $total := 0 }}
{{- range $sets }}{{ $total = add $total .want }}{{ end }}
{{- $sets = list (dict "component" "all" "want" $total) }}
{{- end }}
{{- range $sets }}
{{- if .want }}
{{- $matchers := $job }}
{{- with .service }}{{ $matchers = printf "%s,namespace=%q,service=%q" $job $namespace . }}{{ end }}
- alert: HerringbonePodsMissing
  expr: {{ printf "(count(up{%s}) or vector(0)) < %d" $matchers .want | quote }}
  for: 10m
  labels:
    severity: page
    namespace: {{ quote $namespace }}
    job: {{ $root.Values.prometheusRule.job | default $name | quote }}
    component: {{ .component }}
  annotations:
    summary: {{ printf "Prometheus finds only {{ $value }} of %d pods of %s." .want (.service | default $name) | quote }}
    runbook: docs/runbook.md#herringbonepodsmissing
{{- end }}
{{- end }}
{{- end }}
