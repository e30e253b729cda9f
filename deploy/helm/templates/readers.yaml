{{- if int .Values.readers }}
{{- if not (include "herringbone.replicated" .) }}
{{- fail "readers require config.cluster.replicas of at least 2, because outside a cluster they cannot read unflushed samples; see production.yaml in the chart for an example" }}
{{- end }}
{{- include "herringbone.readers" (list . "" .Values.readers) }}
{{- end }}
{{- range $pool, $count := .Values.readerPools }}
{{- if not (include "herringbone.replicated" $) }}
{{- fail "readerPools requires config.cluster.replicas of at least 2; see production.yaml in the chart for an example" }}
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
{{- fail "readers require config.catalog and config.bucket; see production.yaml in the chart for an example" }}
{{- end }}
{{- $name := include "herringbone.name" . }}
{{- $reader := printf "{ app.kubernetes.io/name: %s, app.kubernetes.io/component: reader%s }" $name $suffix }}
{{- $cluster := (include "herringbone.config" . | fromYaml).cluster | default dict }}
{{- $parts := or $cluster.insecure $cluster.cert_file }}
{{- $autoscaled := and (.Values.readerAutoscaling).maxReplicas (int $count) }}
# Query-only nodes. They store no samples, so you can scale them to match the query load.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-readers{{ $suffix }}
  labels: {{ $reader }}
spec:
  {{- if not $autoscaled }}
  replicas: {{ $count }}
  {{- end }}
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
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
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
            - { name: HERRINGBONE_CATALOG_WAIT_FOR_STORE, value: "true" } # Only the first node creates a store.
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
          {{- include "herringbone.server" . | nindent 10 }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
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
  {{- with (.Values.readerService).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with (.Values.readerService).type }}
  type: {{ . }}
  {{- end }}
  selector: {{ $reader }}
  ports:
    - { name: http, port: 9201, targetPort: http }
    {{- range $port, $number := include "herringbone.sqlPorts" . | fromYaml }}
    - { name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }} }
    {{- end }}
{{- if $autoscaled }}
{{- if lt (int .Values.readerAutoscaling.maxReplicas) (int $count) }}
{{- fail (printf "readerAutoscaling.maxReplicas must be at least %v, the number of readers" $count) }}
{{- end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}-readers{{ $suffix }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ $name }}-readers{{ $suffix }} }
  minReplicas: {{ $count }}
  maxReplicas: {{ .Values.readerAutoscaling.maxReplicas }}
  metrics:
    - type: ContainerResource # A sidecar without a CPU request would disable a metric for the whole pod.
      containerResource:
        name: cpu
        container: adapter
        target: { type: Utilization, averageUtilization: {{ .Values.readerAutoscaling.targetCPUUtilization | default 80 }} }
{{- end }}
{{- with .Values.readerDisruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-readers{{ $suffix }}
spec:
  {{- toYaml . | nindent 2 }}
  selector:
    matchLabels: {{ $reader }}
{{- end }}
{{- end }}
{{- end }}
