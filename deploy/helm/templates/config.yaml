apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  adapter.yml: |
    {{- include "herringbone.config" . | nindent 4 }}
{{- with include "herringbone.webConfig" . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $.Release.Name }}-web
stringData:
  web.yml: |
    {{- . | nindent 4 }}
{{- end }}
