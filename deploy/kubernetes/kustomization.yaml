# A replicated three-node cluster with two additional query-only nodes:
#   kubectl apply -k deploy/kubernetes
# Requires Kubernetes 1.30 or later, a PostgreSQL database and a bucket. Set the database and bucket
# in adapter.yml, and their credentials in the Secret "herringbone" (see secret.yaml).
# The nodes do not start until you add TLS and authentication, or uncomment
# HERRINGBONE_WEB_INSECURE_ALLOW_UNAUTHENTICATED in nodes.yaml and readers.yaml. They also need certificates for
# the cluster port, or cluster.insecure: see adapter.yml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: herringbone
resources:
  - namespace.yaml
  - secret.yaml
  - nodes.yaml
  - readers.yaml
configMapGenerator:
  - name: herringbone
    files: [adapter.yml]
images:
  - name: herringbone
    newName: registry.example.org/herringbone
    newTag: latest
