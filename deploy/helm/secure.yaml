# TLS and token authentication, for a single node:
#   helm install herringbone deploy/helm --values deploy/helm/secure.yaml
# Before you install, create the Secret with your certificate:
#   kubectl create secret tls herringbone-tls --cert=server.crt --key=server.key
# For a cluster, see production.yaml.
insecure: null # Undoes insecure: true in an earlier values file.
tls:
  secret: herringbone-tls
config:
  tenants:
    mode: token
