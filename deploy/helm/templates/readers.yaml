{{- if int .Values.readers }}
{{- include "herringbone.readers" (list . "" .Values.readers) }}
{{- end }}
{{- range $pool, $count := .Values.readerPools }}
{{- if not (include "herringbone.replicated" $) }}
{{- fail "readerPools requires config.cluster.replicas of at least 2; see cluster.yaml in the chart for an example" }}
{{- end }}
---
{{- include "herringbone.readers" (list $ $pool $count) }}
{{- end }}

{{- /* A Deployment and its Service. Takes a list of the root context, the query pool ("" for the default) and the number of nodes. */}}
{{- define "herringbone.readers" }}
{{- $pool := index . 1 }}
{{- $count := index . 2 }}
{{- $suffix := ternary (print "-" $pool) "" (ne $pool "") }}
{{- with index . 0 }}
{{- if not (and .Values.config.catalog .Values.config.bucket) }}
{{- fail "readers require config.catalog and config.bucket; see cluster.yaml in the chart for an example" }}
{{- end }}
{{- $name := .Release.Name }}
{{- $reader := printf "{ app.kubernetes.io/name: %s, app.kubernetes.io/component: reader%s }" $name $suffix }}
{{- $cluster := (include "herringbone.config" . | fromYaml).cluster | default dict }}
{{- $parts := and (include "herringbone.replicated" .) (or $cluster.insecure $cluster.cert_file) }}
# Query-only nodes. They store no samples, so you can scale them to match the query load.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-readers{{ $suffix }}
  labels: {{ $reader }}
spec:
  replicas: {{ $count }}
  selector:
    matchLabels: {{ $reader }}
  template:
    metadata:
      {{- include "herringbone.podMetadata" (list . (print "reader" $suffix)) | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: {{ include "herringbone.shutdownSeconds" (list . "30s") | add 15 }}
      {{- include "herringbone.pod" . | nindent 6 }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: adapter
          args:
            {{- include "herringbone.args" . | nindent 12 }}
            {{ include "herringbone.ownFlag" (list . "roles" "query") }}
            {{- if $pool }}
            {{ include "herringbone.ownFlag" (list . "cluster.query-pool" $pool) }}
            {{- end }}
          env:
            {{- if $parts }}
            # Other nodes send parts of split queries to this address.
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: HERRINGBONE_CLUSTER_ADVERTISE, value: "[$(POD_IP)]:9295" }
            {{- end }}
            {{- include "herringbone.env" . | nindent 12 }}
          ports:
            - { name: http, containerPort: 9201 }
            {{- range $port, $number := include "herringbone.sqlPorts" . | fromYaml }}
            - { name: {{ $port }}, containerPort: {{ $number }} }
            {{- end }}
            {{- if $parts }}
            - { name: cluster, containerPort: 9295 }
            {{- end }}
          readinessProbe: # A single slow response does not mark the pod as unready.
            {{- include "herringbone.probe" (list . "queries") | nindent 12 }}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          resources: {{- toYaml .Values.readerResources | nindent 12 }}
          {{- include "herringbone.container" . | nindent 10 }}
      volumes:
        - { name: data, emptyDir: {} }
        {{- include "herringbone.volumes" . | nindent 8 }}
---
# Service for queries. Use it as the Grafana data source.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-queries{{ $suffix }}
  labels: {{ $reader }}
spec:
  selector: {{ $reader }}
  ports:
    - { name: http, port: 9201, targetPort: http }
    {{- range $port, $number := include "herringbone.sqlPorts" . | fromYaml }}
    - { name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }} }
    {{- end }}
{{- end }}
{{- end }}
