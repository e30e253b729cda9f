{{- if (.Values.serviceMonitor).enabled }}
{{- $endpoint := dict "port" "http" "scheme" (include "herringbone.scheme" .) "path" (print (include "herringbone.prefix" .) "/metrics") }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  {{- with .Values.serviceMonitor.labels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  jobLabel: app.kubernetes.io/name # Nodes and readers share one job.
  selector:
    matchLabels: { app.kubernetes.io/name: {{ .Release.Name }} }
  endpoints:
    {{- merge (dict) (.Values.serviceMonitor.endpoint | default dict) $endpoint | list | toYaml | nindent 4 }}
{{- end }}
