{{- define "image" -}}
{{ .Values.image.repository }}{{ with .Values.image.tag }}:{{ . }}{{ end }}
{{- end }}

{{- define "args" -}}
- --config.file=/etc/herringbone/config/adapter.yml
{{- if .Values.insecure }}
- --web.insecure-allow-unauthenticated
{{- end }}
{{- range .Values.args }}
- {{ . | quote }}
{{- end }}
{{- end }}

{{- /* Container settings shared by nodes and readers. */}}
{{- define "container" -}}
image: {{ include "image" . }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
lifecycle: # Wait for the pod to be removed from the Service endpoints.
  preStop: { sleep: { seconds: 5 } }
livenessProbe:
  httpGet: { path: /-/healthy, port: http }
  timeoutSeconds: 5
volumeMounts:
  - { name: data, mountPath: /data }
  - { name: tmp, mountPath: /tmp }
  - { name: config, mountPath: /etc/herringbone/config, readOnly: true }
  {{- if .Values.secret }}
  - { name: secret, mountPath: /etc/herringbone/secret, readOnly: true }
  {{- end }}
{{- end }}

{{- define "credentials" -}}
{{- with .Values.secret -}}
- { name: AWS_ACCESS_KEY_ID, valueFrom: { secretKeyRef: { name: {{ . }}, key: s3-access-key } } }
- { name: AWS_SECRET_ACCESS_KEY, valueFrom: { secretKeyRef: { name: {{ . }}, key: s3-secret-key } } }
{{- end }}
{{- end }}

{{- define "volumes" -}}
- { name: tmp, emptyDir: {} }
- { name: config, configMap: { name: {{ .Release.Name }} } }
{{- with .Values.secret }}
- { name: secret, secret: { secretName: {{ . }}, items: [{ key: postgres-password, path: postgres-password }] } }
{{- end }}
{{- end }}
