apiVersion: v2
name: herringbone
description: Long-term storage for Prometheus metrics, as a single node or a replicated cluster
type: application
# Both versions match the VERSION file.
version: 0.11.0
appVersion: 0.11.0
kubeVersion: ">=1.30.0-0"
