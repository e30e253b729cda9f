apiVersion: v2
name: herringbone
description: Long-term storage for Prometheus metrics, as a single node or a replicated cluster
type: application
version: 0.1.0
kubeVersion: ">=1.30.0-0"
