# Replace the values, or create the Secret separately and remove this file from kustomization.yaml.
apiVersion: v1
kind: Secret
metadata:
  name: herringbone
stringData:
  postgres-password: change-this
  s3-access-key: change-this
  s3-secret-key: change-this
