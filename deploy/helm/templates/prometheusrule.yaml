{{- if (.Values.prometheusRule).enabled }}
{{- $job := printf "job=%q" (.Values.prometheusRule.job | default (include "herringbone.name" .)) }}
{{- $groups := (.Files.Get "monitoring/rules.yml" | fromYaml).groups }}
{{- /* Add the job to every selector, so that two releases do not record the same series or send each other's alerts. */}}
{{- range $groups }}
{{- range $rule := .rules }}
{{- $expr := regexReplaceAll `\bherringbone[_:][\w:]+` $rule.expr `${0}{job="herringbone"}` | replace "}{" "," }}
{{- $_ := set $rule "expr" (replace `job="herringbone"` $job $expr) }}
{{- end }}
{{- end }}
{{- with include "herringbone.podAlerts" (list . $job) | fromYamlArray }}
{{- $groups = append $groups (dict "name" "herringbone-pods" "rules" .) }}
{{- end }}
{{- with $base := .Values.prometheusRule.runbookBaseURL }}
{{- range $groups }}
{{- range .rules }}
{{- with .annotations }}{{ $_ := set . "runbook_url" (printf "%s/%s" (trimSuffix "/" $base) .runbook) }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "herringbone.name" . }}
  {{- with .Values.prometheusRule.labels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
