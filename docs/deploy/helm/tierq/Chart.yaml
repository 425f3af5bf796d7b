apiVersion: v2
name: tierq
description: A replicated message queue on two full hosts and a witness, or on three full hosts
type: application
version: 0.2.0
# A host's id needs .spec.ordinals.start and the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
