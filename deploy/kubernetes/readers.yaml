# Service for queries. Use it as the Grafana data source.
apiVersion: v1
kind: Service
metadata:
  name: herringbone-queries
  labels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: reader }
spec:
  selector: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: reader }
  ports:
    - { name: http, port: 9201, targetPort: http }
---
# Query-only nodes. They store no samples, so you can scale them to match the query load.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: herringbone-readers
  labels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: reader }
spec:
  replicas: 2
  selector:
    matchLabels: { app.kubernetes.io/name: herringbone, app.kubernetes.io/component: reader }
  template:
    metadata:
      labels:
        app.kubernetes.io/name: herringbone
        app.kubernetes.io/component: reader
      annotations:
        prometheus.io/path: /metrics
        prometheus.io/port: "9201"
        prometheus.io/scheme: http
        prometheus.io/scrape: "true"
    spec:
      terminationGracePeriodSeconds: 45
      securityContext:
        fsGroup: 9201
        runAsNonRoot: true
        runAsUser: 9201
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: adapter
          args:
            - --config.file=/etc/herringbone/config/adapter.yml
            - --roles=query
          env:
            - { name: HERRINGBONE_CATALOG_WAIT_FOR_STORE, value: "true" } # Only the first node creates a store.
            # Other nodes send parts of split queries to this address.
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: HERRINGBONE_CLUSTER_ADVERTISE, value: "[$(POD_IP)]:9295" }
            # - { name: HERRINGBONE_WEB_INSECURE_ALLOW_UNAUTHENTICATED, value: "true" } # Lets anyone read and write all data.
            - { name: AWS_ACCESS_KEY_ID, valueFrom: { secretKeyRef: { name: herringbone, key: s3-access-key, optional: true } } }
            - { name: AWS_SECRET_ACCESS_KEY, valueFrom: { secretKeyRef: { name: herringbone, key: s3-secret-key, optional: true } } }
          ports:
            - { name: http, containerPort: 9201 }
            - { name: cluster, containerPort: 9295 }
          readinessProbe: # A single slow response does not mark the pod as unready.
            httpGet: { path: "/-/ready?for=queries", port: http, scheme: HTTP }
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: "1"
              memory: 1Gi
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
        - { name: data, emptyDir: {} }
        - { name: tmp, emptyDir: {} }
        - { name: config, configMap: { name: herringbone } }
        - { name: secret, secret: { secretName: herringbone } }
