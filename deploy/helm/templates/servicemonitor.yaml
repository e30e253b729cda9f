{{- if (.Values.serviceMonitor).enabled }}
{{- $endpoint := dict "port" "http" "scheme" (include "herringbone.scheme" .) "path" (print (include "herringbone.prefix" .) "/metrics") }}
{{- with .Values.serviceMonitor.token }}
{{- $_ := set $endpoint "authorization" (dict "credentials" .) }}
{{- end }}
{{- $ca := .Values.serviceMonitor.ca }}
{{- $ownTLS := (.Values.serviceMonitor.endpoint).tlsConfig }}
{{- if and (eq $endpoint.scheme "https") (or $ca (not $ownTLS)) }}
{{- /* Prometheus connects to the address of each pod, but the certificate names the Service. */}}
{{- $_ := set $endpoint "tlsConfig" (dict "serverName" (printf "%s.%s.svc" (include "herringbone.name" .) .Release.Namespace)) }}
{{- with $ca }}{{ $_ := set $endpoint.tlsConfig "ca" (dict "secret" .) }}{{ end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "herringbone.name" . }}
  {{- with .Values.serviceMonitor.labels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  jobLabel: app.kubernetes.io/name # Nodes and readers share one job.
  selector:
    {{- include "herringbone.selector" . | nindent 4 }}
  endpoints:
    {{- merge (dict) (.Values.serviceMonitor.endpoint | default dict) $endpoint | list | toYaml | nindent 4 }}
{{- end }}
