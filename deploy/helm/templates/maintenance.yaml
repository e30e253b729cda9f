{{- if (.Values.maintenance).enabled }}
{{- $name := include "herringbone.name" . }}
{{- $ordinal := int .Values.maintenance.ordinal }}
{{- $pod := printf "%s-%d" $name $ordinal }}
{{- if lt $ordinal (int .Values.replicas) }}
{{- fail (printf "maintenance needs the volume of %s, so stop that node with replicas: %d" $pod $ordinal) }}
{{- end }}
{{- if not .Values.nodeNames }}
{{- fail "maintenance.enabled requires nodeNames: set it to pod if the release was installed with one replica, and to dns otherwise" }}
{{- end }}
{{- $node := include "herringbone.flag" (list . "catalog.node") }}
{{- if eq .Values.nodeNames "dns" }}{{ $node = include "herringbone.host" (list . "$(POD)" "$(NAMESPACE)") }}{{ end }}
{{- $labels := dict "app.kubernetes.io/name" $name "app.kubernetes.io/component" "maintenance" }}
# An idle pod for offline commands. It is in a Deployment because an upgrade cannot change a bare pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-maintenance
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: {{- toYaml $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) $labels (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        checksum/config: {{ include "herringbone.config" . | sha256sum }}
    spec:
      hostname: {{ $pod }} # The default name of a node.
      {{- include "herringbone.pod" . | nindent 6 }}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: maintenance
          args: [pause]
          env: # Commands that are started with kubectl exec inherit variables, but not flags.
            - { name: POD, value: {{ $pod }} }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: HERRINGBONE_DATA_DIR, value: {{ include "herringbone.flag" (list . "data.dir") | default "/data" | quote }} }
            - { name: HERRINGBONE_CONFIG_FILE, value: /etc/herringbone/config/adapter.yml }
            {{- with $node }}
            - { name: HERRINGBONE_CATALOG_NODE, value: {{ quote . }} }
            {{- end }}
            {{- range .Values.args }}
            {{- if has . (list "--config.expand-env" "--config.expand-env=true") }}
            - { name: HERRINGBONE_CONFIG_EXPAND_ENV, value: "true" }
            {{- end }}
            {{- end }}
            {{- include "herringbone.env" . | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          {{- include "herringbone.container" . | nindent 10 }}
      volumes:
        - { name: data, persistentVolumeClaim: { claimName: {{ .Values.existingClaim | default (print "data-" $pod) | quote }} } }
        {{- include "herringbone.volumes" . | nindent 8 }}
{{- end }}
