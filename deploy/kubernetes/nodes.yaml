apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: herringbone
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: herringbone }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: http }]
    - ports: [{ port: cluster }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: herringbone }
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
# The names of the nodes, which they tell each other; also before they are ready.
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
# Where senders go. Its nodes answer queries, too, but are asked only whether they take writes: where
# there are readers, Grafana goes to herringbone-queries.
apiVersion: v1
kind: Service
metadata:
  name: herringbone
spec:
  selector: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
  ports:
    - { name: http, port: 9201, targetPort: http }
---
# Nodes that take writes and answer queries. With six replicas, series can be spread over two shards:
# docs/operating/high-availability.md says how.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: herringbone
  labels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
spec:
  serviceName: herringbone-nodes
  replicas: 3
  podManagementPolicy: Parallel # They find each other in the catalog, in any order.
  selector:
    matchLabels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
  template:
    metadata:
      labels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9201"
    spec:
      terminationGracePeriodSeconds: 90
      securityContext: { runAsNonRoot: true, runAsUser: 9201, fsGroup: 9201, seccompProfile: { type: RuntimeDefault } }
      affinity:
        podAntiAffinity: # Two copies of a sample are not on one machine.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: node }
      containers:
        - name: adapter
          args:
            - --config.file=/etc/herringbone/config/adapter.yml
            - --web.insecure-allow-unauthenticated
            - --shutdown.timeout=60s
            # Not the host's name: that may have 64 characters at most.
            - --catalog.node=$(POD).herringbone-nodes.$(NAMESPACE).svc.cluster.local
            - --cluster.advertise=$(POD).herringbone-nodes.$(NAMESPACE).svc.cluster.local:9295
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: AWS_ACCESS_KEY_ID, valueFrom: { secretKeyRef: { name: herringbone, key: s3-access-key } } }
            - { name: AWS_SECRET_ACCESS_KEY, valueFrom: { secretKeyRef: { name: herringbone, key: s3-secret-key } } }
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
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: "1"
              memory: 2Gi
          image: herringbone
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
          lifecycle: # It takes a moment until nobody is sent here any more.
            preStop: { sleep: { seconds: 5 } }
          livenessProbe:
            httpGet: { path: /-/healthy, port: http }
            timeoutSeconds: 5
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: config, mountPath: /etc/herringbone/config, readOnly: true }
            - { name: secret, mountPath: /etc/herringbone/secret, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: config, configMap: { name: herringbone } }
        - { name: secret, secret: { secretName: herringbone, items: [{ key: postgres-password, path: postgres-password }] } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 50Gi } }
