apiVersion: v2
name: lockstep
description: Single-node Kafka brokers as one replicated cluster
type: application
# make docs writes both from cmd/lockstep/version.go.
version: 1.6.0
appVersion: 1.6.0
# For ordinals that start at 1, the label with a pod's ordinal, and sidecar containers.
kubeVersion: ">=1.31.0-0"
