{{- if (.Values.ingress).enabled }}
{{- $host := required "ingress.enabled requires ingress.host" .Values.ingress.host }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "herringbone.name" . }}
  {{- with .Values.ingress.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with .Values.ingress.tlsSecret }}
  tls:
    - { hosts: [{{ quote $host }}], secretName: {{ . }} }
  {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: {{ include "herringbone.prefix" . | default "/" }}
            pathType: Prefix
            backend:
              service: { name: {{ include "herringbone.name" . }}, port: { name: http } }
{{- end }}
