# The defaults run a single node that stores all data on a persistent volume.
# It needs TLS and authentication (see secure.yaml), or insecure: true. For a secured, replicated cluster, see production.yaml.
# The chart ignores "enabled", which a parent chart can use as its condition, and keys for YAML anchors that
# start with "x-", "_" or ".". It rejects other unknown keys.

# Replaces the release name (RELEASE below) in the names and labels of all objects. Set it when you install:
# the volumes are named after it too, so a later change starts new nodes with empty volumes.
fullnameOverride: ""

image:
  repository: herringbone
  tag: "" # Defaults to "latest". Quote a tag such as "1.0" or "0123456", which YAML would read as a number.
  pullPolicy: "" # Defaults to the Kubernetes pull policy for the tag.
  pullSecrets: [] # For example, [{name: registry}].

# Herringbone configuration for all nodes. See docs/reference/configuration.md.
# If postgres.listen or flight.listen is set to an address such as 0.0.0.0:5433, the Services expose that port.
# They cannot expose a port that comes from an environment variable.
# The port of cluster.listen is always 9295.
config: {}
# Rule groups that Herringbone evaluates, in the format of spec.groups in a PrometheusRule. Running nodes load
# changes without a restart. The chart adds the file to config.rule_files, and enables config.rules.watch_files.
ruleGroups: []

# Number of nodes that accept writes and serve queries. More than one requires config.catalog,
# config.bucket and a replication factor (config.cluster.replicas) of at least 2. Each pod's ordinal selects its
# shard. Before you lower this value, remove the last pods' shard, or queries fail: see docs/operating/scaling.md.
# Before you raise it from 1, migrate the node's data (see migration).
replicas: 1
# Number of query-only nodes. They store no samples, and require config.catalog, config.bucket and
# config.cluster.replicas of at least 2.
readers: 0
# Additional query-only nodes by query pool, such as {team-a: 2}. Each pool splits queries only among its own
# nodes, and gets the Service RELEASE-queries-POOL. Requires config.cluster.replicas of at least 2.
readerPools: {}
# If maxReplicas is set, the readers and each pool scale with their CPU usage, from the numbers above to this one.
readerAutoscaling:
  maxReplicas: 0
  targetCPUUtilization: 80 # Percent of the CPU request.
readerDisruptionBudget: {} # For the readers and for each pool, such as {maxUnavailable: 1}.
# How nodes are named in a shared catalog: "pod" (RELEASE-0) or "dns" (the pod's full DNS name). A node whose
# name has changed does not start. By default, helm upgrade keeps the names of the installed release, and a new
# release uses "pod" for one replica and "dns" for more. helm template and tools that use it, such as Argo CD,
# cannot see the installed release: set this to the current naming before you change replicas from or to 1.
nodeNames: ""
# The label with the zone of each machine and pod, such as topology.kubernetes.io/zone. It sets cluster.zone, and
# spreads the nodes over the zones unless you set topologySpreadConstraints. See docs/operating/kubernetes.md.
zoneLabel: ""

# Before a node starts, copy the data on its volume to config.catalog and config.bucket. Requires nodeNames.
# To grow a single node, upgrade with this and one replica first, and add replicas in a second upgrade.
# It does nothing on a migrated or empty volume, so it can stay enabled.
# Upgrade the image first: before 0.8.0, it cannot run this migration, and new replicas do not wait for it.
migration:
  enabled: false

# An idle pod with the volume and configuration of a stopped node, in which you can run restore or fsck.
# Requires nodeNames, and a value of replicas that stops the node. See docs/operating/kubernetes.md.
maintenance:
  enabled: false
  ordinal: 0

# Size of each node's persistent volume. Kubernetes does not allow changing these four values in an
# existing StatefulSet. To grow a volume, edit its PersistentVolumeClaim instead.
storage: 50Gi
storageClass: "" # Defaults to the cluster's default StorageClass.
storageAnnotations: {}
# Use this PersistentVolumeClaim instead, for a single node that will not grow into a cluster. The nodes of a
# cluster use existing claims if those are named data-RELEASE-0, data-RELEASE-1 and so on.
existingClaim: ""

# Name of an existing Secret with the database and bucket credentials. Every key is mounted as a file in
# /etc/herringbone/secret, such as postgres-password. The optional keys s3-access-key and s3-secret-key
# are also passed as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
secret: ""
# Name of an existing Secret with the values of config.tokens, mounted at /etc/herringbone/tokens. A token without
# a file uses the key that has its name. Running nodes load changed values without a restart.
tokenSecret: ""

tls:
  # Name of an existing Secret with tls.crt and tls.key. Enables TLS for the API, the web UI and OTLP.
  # The Secret is mounted at /etc/herringbone/tls.
  secret: ""
# Contents of the web configuration file, such as basic_auth_users. The chart stores it in a Secret and
# adds the certificate from tls.secret. To use your own file, pass --web.config.file in args instead.
# If that file enables TLS, also set insecure: false, so that the ServiceMonitor uses HTTPS.
webConfig: {}
# Paths in the container of the client certificate that the probes present if the web configuration
# requires one. It must be valid for client authentication, be signed by client_ca_file and match
# client_allowed_sans. Defaults to the server's certificate, except with client_allowed_sans or your own file.
probes:
  certFile: ""
  keyFile: ""
clusterTLS:
  # Name of an existing Secret with tls.crt, tls.key and ca.crt. Enables mutual TLS between nodes, and
  # overrides config.cluster.insecure. The certificate must be valid for server and client
  # authentication, and for the name *.RELEASE-nodes.NAMESPACE.svc.CLUSTER_DOMAIN.
  # After you set or remove this in a running cluster, restart all nodes together: see docs/operating/kubernetes.md.
  secret: ""
  # Allows config.cluster.insecure although clients must authenticate. Only the NetworkPolicy then keeps other pods
  # from reading and writing all data through the cluster port, so check that your network plugin enforces it.
  allowInsecure: false

# If true, nodes can run without TLS and authentication, so that anyone who can reach the Services can
# read and write all data. Otherwise, the chart requires TLS, and a node refuses to start without authentication.
# Setting it to false also declares that your own web configuration file enables TLS.
insecure: null

# Additional command-line flags, such as --web.enable-admin-api. The probes,
# the Ingress and the ServiceMonitor follow --web.external-url and --web.route-prefix. The HTTP port is always 9201.
# The termination grace period follows --shutdown.timeout, which defaults to 60s for nodes and 30s for readers.
args: []

# Accept OTLP metrics over gRPC on port 4317.
grpc:
  enabled: false

# The service account of the pods, for example for workload identity instead of bucket credentials.
serviceAccount:
  create: false
  name: "" # Defaults to the release name if create is true.
  annotations: {}

# The Service of the nodes, and the Services of the readers and pools. The type defaults to ClusterIP.
service:
  type: ""
  annotations: {}
readerService:
  type: ""
  annotations: {}

# Opens the client ports to everyone, and the cluster port only to the nodes and readers of this release.
networkPolicy:
  enabled: true
  extraIngress: [] # Additional rules, for example for the port of a sidecar.

# Routes one host name to the Service that accepts writes and serves queries. With TLS on the nodes, add
# the annotation that makes your ingress controller connect to them over HTTPS.
ingress:
  enabled: false
  className: ""
  annotations: {}
  host: ""
  tlsSecret: "" # Name of the Secret with the certificate for host.

# The next two require the Prometheus Operator. kube-prometheus-stack selects only objects that have the name of
# its own release in the label "release".
serviceMonitor:
  enabled: false
  labels: {}
  token: {} # {name: SECRET, key: KEY} of an operator token with the read permission.
  ca: {} # {name: SECRET, key: KEY} of the CA that signed the certificate for RELEASE.NAMESPACE.svc.
  endpoint: {} # Additional endpoint fields, such as interval, basicAuth or tlsConfig.serverName.
# Alerts about Herringbone, which Prometheus evaluates. They select a job in all namespaces, so if one Prometheus
# scrapes several releases with the same name, enable this in only one of them.
# Missing pods are reported only for a release that enables it.
prometheusRule:
  enabled: false
  labels: {}
  job: "" # The job that scrapes this release. Defaults to RELEASE, as in the ServiceMonitor.
  # Where this repository can be browsed, such as https://git.example.org/herringbone/blob/main. If set, each alert
  # gets the annotation runbook_url, which links to its entry in docs/runbook.md.
  runbookBaseURL: ""
# A ConfigMap with dashboards about Herringbone, for Grafana's sidecar. They cover all releases, so enable it in one.
dashboards:
  enabled: false
  labels: {} # In addition to grafana_dashboard: "1".
  annotations: {}

# These values apply to both nodes and readers, and have the same format as in a pod specification.
extraEnv: []
extraEnvFrom: [] # The chart cannot see these variables, so set HERRINGBONE_WEB_* in extraEnv instead.
initContainers: [] # Put a database proxy here, with restartPolicy: Always, so that migration and maintenance can use it.
sidecars: []
extraVolumes: []
extraVolumeMounts: []
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
affinity: {} # Unless you set podAntiAffinity, the nodes of a cluster run on different machines.
# If the platform assigns user IDs, as OpenShift does, set runAsUser and fsGroup to null.
podSecurityContext: { runAsNonRoot: true, runAsUser: 9201, fsGroup: 9201, seccompProfile: { type: RuntimeDefault } }
securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }

# A node sizes itself by its memory limit, and can use all of it. 4Gi is enough for about 700,000 active series, 16Gi for 3.5 million
# and 64Gi for 14 million. For those, request as much memory as the limit, and a core per 4 million series plus some for queries.
# Without a CPU limit, a node counts the cores of its host, but its memory still bounds its concurrency.
# See docs/operating/capacity-planning.md.
resources:
  requests: { cpu: "1", memory: 2Gi }
  limits: { memory: 4Gi }
readerResources:
  requests: { cpu: "1", memory: 1Gi }
  limits: { memory: 4Gi }

# DNS domain of the Kubernetes cluster, used in node names.
clusterDomain: cluster.local
