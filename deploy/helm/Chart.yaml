apiVersion: v2
name: herringbone
description: Long-term storage for Prometheus metrics, as a single node or a replicated cluster
type: application
# Both versions match the VERSION file.
version: 0.12.0-dev
appVersion: 0.12.0-dev
kubeVersion: ">=1.30.0-0"
