{{- if (.Values.dashboards).enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "herringbone.name" . }}-dashboards
  labels: {{- merge (dict) (.Values.dashboards.labels | default dict) (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
  {{- with .Values.dashboards.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data: # The sidecar writes the dashboards of all applications into one directory, so the keys have a prefix.
  {{- range $path, $_ := .Files.Glob "monitoring/grafana/*.json" }}
  herringbone-{{ base $path }}: |
    {{- $.Files.Get $path | trim | nindent 4 }}
  {{- end }}
{{- end }}
