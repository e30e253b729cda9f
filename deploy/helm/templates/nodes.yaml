{{- $name := .Release.Name }}
{{- $node := printf "{ app.kubernetes.io/name: %s, app.kubernetes.io/component: node }" $name }}
{{- $host := printf "$(POD).%s-nodes.$(NAMESPACE).svc.%s" $name .Values.clusterDomain }}
{{- $cluster := gt (int .Values.replicas) 1 }}
{{- if and $cluster (not (and .Values.config.catalog .Values.config.bucket (include "herringbone.replicated" .))) }}
{{- fail "more than one replica requires config.catalog, config.bucket and config.cluster.replicas of at least 2; see cluster.yaml in the chart for an example" }}
{{- end }}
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
      containers:
        - name: adapter
          args:
            {{- include "herringbone.args" . | nindent 12 }}
            {{- if not (include "herringbone.flag" (list . "shutdown.timeout")) }}
            - --shutdown.timeout=60s
            {{- end }}
            {{- if (.Values.grpc).enabled }}
            {{ include "herringbone.ownFlag" (list . "web.grpc-listen-address" "0.0.0.0:4317") }}
            {{- end }}
            {{- if eq (include "herringbone.nodeNames" .) "dns" }}
            # Set the name explicitly because hostnames are limited to 64 characters.
            {{ include "herringbone.ownFlag" (list . "catalog.node" $host) }}
            {{- end }}
            {{- if $cluster }}
            {{ include "herringbone.ownFlag" (list . "cluster.advertise" (print $host ":9295")) }}
            {{- end }}
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            {{- if $cluster }}
            # The ordinal selects the shard, so scaling down stops the nodes of the last shard.
            - { name: HERRINGBONE_CLUSTER_ORDINAL, valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } } }
            {{- end }}
            {{- include "herringbone.env" . | nindent 12 }}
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
          {{- include "herringbone.container" . | nindent 10 }}
      volumes:
        {{- include "herringbone.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage }} } }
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
spec:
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
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: {{ $name }} }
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
            matchLabels: { app.kubernetes.io/name: {{ $name }} }
