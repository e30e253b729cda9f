{{- $name := .Release.Name }}
{{- $node := printf "{ app.kubernetes.io/name: %s, app.kubernetes.io/component: node }" $name }}
{{- $cluster := gt (int .Values.replicas) 1 }}
{{- if and $cluster (not (and .Values.config.catalog .Values.config.bucket .Values.config.cluster)) }}
{{- fail "replicas above 1 need config.catalog, config.bucket and config.cluster: cluster.yaml of the chart is an example" }}
{{- end }}
# Nodes that take writes and answer queries. With six replicas, series can be spread over two shards:
# docs/operating/high-availability.md says how.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $node }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel # They find each other in the catalog, in any order.
  selector:
    matchLabels: {{ $node }}
  template:
    metadata:
      labels: {{ $node }}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9201"
        checksum/config: {{ toYaml .Values.config | sha256sum }} # A change restarts the nodes, one after the other.
    spec:
      terminationGracePeriodSeconds: 90
      securityContext: { runAsNonRoot: true, runAsUser: 9201, fsGroup: 9201, seccompProfile: { type: RuntimeDefault } }
      {{- if $cluster }}
      affinity:
        podAntiAffinity: # Two copies of a sample are not on one machine.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $node }}
      {{- end }}
      containers:
        - name: adapter
          args:
            {{- include "args" . | nindent 12 }}
            - --shutdown.timeout=60s
            {{- if $cluster }}
            # Not the host's name: that may have 64 characters at most.
            - --catalog.node=$(POD).{{ $name }}-nodes.$(NAMESPACE).svc.{{ .Values.clusterDomain }}
            - --cluster.advertise=$(POD).{{ $name }}-nodes.$(NAMESPACE).svc.{{ .Values.clusterDomain }}:9295
            {{- end }}
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            {{- include "credentials" . | nindent 12 }}
          ports:
            - { name: http, containerPort: 9201 }
            - { name: cluster, containerPort: 9295 }
          startupProbe: # The log is replayed.
            httpGet: { path: /-/healthy, port: http }
            failureThreshold: 60
          readinessProbe: # One late answer takes no node out.
            httpGet: { path: "/-/ready?for=writes", port: http }
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          {{- include "container" . | nindent 10 }}
      volumes:
        {{- include "volumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage }} } }
---
# The names of the nodes, which they tell each other; also before they are ready.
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
# Where senders go. Its nodes answer queries, too, but are asked only whether they take writes: where
# there are readers, Grafana goes to {{ $name }}-queries.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  selector: {{ $node }}
  ports:
    - { name: http, port: 9201, targetPort: http }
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
    - ports: [{ port: cluster }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: {{ $name }} }
