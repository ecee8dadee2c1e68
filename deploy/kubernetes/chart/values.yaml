# 1, 3 or 5. It can't be changed later by an upgrade alone: tell the cluster first (docs/operations.md, "Members"),
# and add --initial-cluster-state=existing to extraFlags.
replicas: 3

image: kvd:0.1.0
imagePullPolicy: IfNotPresent

# History that is kept; 0: all.
autoCompactionRetention: 1h

# More flags, such as --quota-backend-bytes=8589934592 (docs/configuration.md).
extraFlags: []
# More variables and volumes, as in a pod. Backups to S3 need AWS_ACCESS_KEY_ID, for example.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Secrets of type kubernetes.io/tls that also have ca.crt. The client's must be valid for RELEASE.NAMESPACE.svc, and both for
# *.RELEASE-members. Empty: without TLS. Without peerTlsSecret, any pod that reaches the peer port controls the cluster.
clientTlsSecret: ""
peerTlsSecret: ""

storage:
  size: 8Gi
  className: ""  # empty: the cluster's default

resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 1Gi}

nodeSelector: {}
tolerations: []
