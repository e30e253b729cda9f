{{- $name := include "herringbone.name" . }}
{{- $node := printf "{ app.kubernetes.io/name: %s, app.kubernetes.io/component: node }" $name }}
{{- $cluster := gt (int .Values.replicas) 1 }}
{{- include "herringbone.checkNodes" . }}
# Nodes that accept writes and serve queries. With six nodes, series can be split across two shards.
# See docs/operating/high-availability.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $node }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel # Nodes discover each other through the catalog and can start in any order.
  selector:
    matchLabels: {{ $node }}
  template:
    metadata:
      {{- include "herringbone.podMetadata" (list . "node") | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: {{ include "herringbone.shutdownSeconds" (list . "60s") | add 30 }}
      {{- include "herringbone.pod" . | nindent 6 }}
      {{- if or $cluster .Values.affinity }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if and $cluster (not (hasKey (.Values.affinity | default dict) "podAntiAffinity")) }}
        podAntiAffinity: # Schedule replicas on different machines.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $node }}
        {{- end }}
      {{- end }}
      {{- if and .Values.zoneLabel (not .Values.topologySpreadConstraints) }}
      topologySpreadConstraints: # The replicas of a shard must be in different zones.
        - topologyKey: {{ .Values.zoneLabel }}
          maxSkew: 1
          minDomains: {{ max 1 (int ((.Values.config).cluster).replicas) }}
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ $node }}
      {{- end }}
      {{- if or .Values.initContainers (.Values.migration).enabled }}
      initContainers:
        {{- with .Values.initContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if (.Values.migration).enabled }}
        - name: migrate # Runs last, because an earlier container may provide credentials or a database proxy.
          args:
            - migrate-storage
            - --if-needed
            {{- include "herringbone.nodeArgs" . | nindent 12 }}
          env:
            {{- include "herringbone.nodeEnv" . | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          {{- include "herringbone.container" . | nindent 10 }}
        {{- end }}
      {{- end }}
      containers:
        - name: adapter
          args:
            {{- include "herringbone.nodeArgs" . | nindent 12 }}
          env:
            {{- include "herringbone.nodeEnv" . | nindent 12 }}
          ports:
            - { name: http, containerPort: 9201 }
            {{- range $port, $number := include "herringbone.sqlPorts" . | fromYaml }}
            - { name: {{ $port }}, containerPort: {{ $number }} }
            {{- end }}
            - { name: cluster, containerPort: 9295 }
            {{- if (.Values.grpc).enabled }}
            - { name: grpc, containerPort: 4317 }
            {{- end }}
          startupProbe: # Allow time for WAL replay.
            {{- include "herringbone.probe" (list . "") | nindent 12 }}
            timeoutSeconds: 5
            failureThreshold: 60
          readinessProbe: # A single slow response does not mark the pod as unready.
            {{- include "herringbone.probe" (list . "writes") | nindent 12 }}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          {{- include "herringbone.server" . | nindent 10 }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- include "herringbone.volumes" . | nindent 8 }}
  {{- if .Values.existingClaim }}
        - { name: data, persistentVolumeClaim: { claimName: {{ quote .Values.existingClaim }} } }
  {{- else }}
  volumeClaimTemplates:
    - apiVersion: v1 # The API server adds the version and kind, which would otherwise show up as drift.
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with .Values.storageAnnotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage }} } }
  {{- end }}
---
# Headless Service that gives each node a stable DNS name, even before the node is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $node }}
  ports:
    - { name: cluster, port: 9295 }
---
# Service for writes. It also serves queries, but its readiness probe checks only writes.
# If you run readers, point Grafana at {{ $name }}-queries instead.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $node }}
  {{- with (.Values.service).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with (.Values.service).type }}
  type: {{ . }}
  {{- end }}
  selector: {{ $node }}
  ports:
    - { name: http, port: 9201, targetPort: http }
    {{- range $port, $number := include "herringbone.sqlPorts" . | fromYaml }}
    - { name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }} }
    {{- end }}
    {{- if (.Values.grpc).enabled }}
    - { name: grpc, port: 4317, targetPort: grpc }
    {{- end }}
{{- if $cluster }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $node }}
{{- end }}
{{- if ne (toString (.Values.networkPolicy).enabled) "false" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
spec:
  podSelector:
    {{- include "herringbone.selector" . | nindent 4 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: http }]
    {{- range $port, $_ := include "herringbone.sqlPorts" . | fromYaml }}
    - ports: [{ port: {{ $port }} }]
    {{- end }}
    {{- if (.Values.grpc).enabled }}
    - ports: [{ port: grpc }]
    {{- end }}
    - ports: [{ port: cluster }]
      from:
        - podSelector:
            {{- include "herringbone.selector" . | nindent 12 }}
    {{- with (.Values.networkPolicy).extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
