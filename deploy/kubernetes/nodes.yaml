apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: herringbone
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: herringbone }
    matchExpressions:
      - { key: app.kubernetes.io/component, operator: In, values: [node, reader] }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: http }]
    - ports: [{ port: cluster }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: herringbone }
            matchExpressions:
              - { key: app.kubernetes.io/component, operator: In, values: [node, reader] }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: herringbone
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
---
# Headless Service that gives each node a stable DNS name, even before the node is ready.
apiVersion: v1
kind: Service
metadata:
  name: herringbone-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
  ports:
    - { name: cluster, port: 9295 }
---
# Service for writes. It also serves queries, but its readiness probe checks only writes.
# If you run readers, point Grafana at herringbone-queries instead.
apiVersion: v1
kind: Service
metadata:
  name: herringbone
  labels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
spec:
  selector: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
  ports:
    - { name: http, port: 9201, targetPort: http }
---
# Nodes that accept writes and serve queries. With six nodes, series can be split across two shards.
# See docs/operating/high-availability.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: herringbone
  labels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
spec:
  serviceName: herringbone-nodes
  replicas: 3
  podManagementPolicy: Parallel # Nodes discover each other through the catalog and can start in any order.
  selector:
    matchLabels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
  template:
    metadata:
      labels:
        app.kubernetes.io/name: herringbone
        app.kubernetes.io/component: node
      annotations:
        prometheus.io/path: /metrics
        prometheus.io/port: "9201"
        prometheus.io/scheme: http
        prometheus.io/scrape: "true"
    spec:
      terminationGracePeriodSeconds: 90
      securityContext:
        fsGroup: 9201
        runAsNonRoot: true
        runAsUser: 9201
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity: # Schedule replicas on different machines.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
      containers:
        - name: adapter
          args:
            - --config.file=/etc/herringbone/config/adapter.yml
            - --shutdown.timeout=60s
            # Set the name explicitly because hostnames are limited to 64 characters.
            - --catalog.node=$(POD).herringbone-nodes.$(NAMESPACE).svc.cluster.local
            - --cluster.advertise=$(POD).herringbone-nodes.$(NAMESPACE).svc.cluster.local:9295
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            # The ordinal selects the shard, so scaling down stops the nodes of the last shard.
            - { name: HERRINGBONE_CLUSTER_ORDINAL, valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } } }
            # Only pod 0 creates a store. It may hold the history of a single node, which an empty store would hide.
            - { name: HERRINGBONE_CATALOG_WAIT_FOR_STORE, value: "true" }
            # - { name: HERRINGBONE_WEB_INSECURE_ALLOW_UNAUTHENTICATED, value: "true" } # Lets anyone read and write all data.
            - { name: AWS_ACCESS_KEY_ID, valueFrom: { secretKeyRef: { name: herringbone, key: s3-access-key, optional: true } } }
            - { name: AWS_SECRET_ACCESS_KEY, valueFrom: { secretKeyRef: { name: herringbone, key: s3-secret-key, optional: true } } }
          ports:
            - { name: http, containerPort: 9201 }
            - { name: cluster, containerPort: 9295 }
          startupProbe: # Allow time for WAL replay.
            httpGet: { path: "/-/healthy", port: http, scheme: HTTP }
            timeoutSeconds: 5
            failureThreshold: 60
          readinessProbe: # A single slow response does not mark the pod as unready.
            httpGet: { path: "/-/ready?for=writes", port: http, scheme: HTTP }
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: "1"
              memory: 2Gi
          lifecycle: # Wait for the pod to be removed from the Service endpoints.
            preStop: { sleep: { seconds: 5 } }
          livenessProbe:
            httpGet: { path: "/-/healthy", port: http, scheme: HTTP }
            timeoutSeconds: 5
          image: herringbone
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: config, mountPath: /etc/herringbone/config, readOnly: true }
            - { name: secret, mountPath: /etc/herringbone/secret, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: config, configMap: { name: herringbone } }
        - { name: secret, secret: { secretName: herringbone } }
  volumeClaimTemplates:
    - apiVersion: v1 # The API server adds the version and kind, which would otherwise show up as drift.
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 50Gi } }
