{{- if .Values.readers }}
{{- $name := .Release.Name }}
{{- $reader := printf "{ app.kubernetes.io/name: %s, app.kubernetes.io/component: reader }" $name }}
# Query-only nodes. They store no samples, so you can scale them to match the query load.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-readers
  labels: {{ $reader }}
spec:
  replicas: {{ .Values.readers }}
  selector:
    matchLabels: {{ $reader }}
  template:
    metadata:
      labels: {{ $reader }}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9201"
        checksum/config: {{ toYaml .Values.config | sha256sum }}
    spec:
      terminationGracePeriodSeconds: 45
      securityContext: { runAsNonRoot: true, runAsUser: 9201, fsGroup: 9201, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: adapter
          args:
            {{- include "args" . | nindent 12 }}
            - --roles=query
          env:
            {{- include "credentials" . | nindent 12 }}
          ports:
            - { name: http, containerPort: 9201 }
          readinessProbe: # A single slow response does not mark the pod as unready.
            httpGet: { path: "/-/ready?for=queries", port: http }
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          resources: {{- toYaml .Values.readerResources | nindent 12 }}
          {{- include "container" . | nindent 10 }}
      volumes:
        - { name: data, emptyDir: {} }
        {{- include "volumes" . | nindent 8 }}
---
# Service for queries. Use it as the Grafana data source.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-queries
spec:
  selector: {{ $reader }}
  ports:
    - { name: http, port: 9201, targetPort: http }
{{- end }}
