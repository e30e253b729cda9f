apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "herringbone.name" . }}
data:
  adapter.yml: |
    {{- include "herringbone.config" . | nindent 4 }}
{{- with include "herringbone.webConfig" . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "herringbone.name" $ }}-web
stringData:
  web.yml: |
    {{- . | nindent 4 }}
{{- end }}
{{- with .Values.ruleGroups }}
---
# Not part of the pods' checksum, because running nodes load changes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "herringbone.name" $ }}-rule-groups
data: {{- dict "groups.yml" (dict "groups" . | toYaml | printf "%s\n") | toYaml | nindent 2 }}
{{- end }}
