# Three members for applications inside a Kubernetes cluster:
#
#   kubectl apply -f deploy/kubernetes/statefulset.yaml
#   kubectl exec kvd-0 -- kvctl endpoint status --cluster
#
# Clients use http://kvd.NAMESPACE.svc:2379. There is no TLS and there are no users here: docs/operations.md adds both.
# `replicas` alone does not change the number of members: tell the cluster first (kvctl member add, member remove).
# New members need all names in --initial-cluster, and --initial-cluster-state=existing.
apiVersion: v1
kind: Service
metadata:
  name: kvd
  labels: {app: kvd}
spec:
  selector: {app: kvd}
  ports:
  - {name: client, port: 2379}
---
# Gives each member a name of its own, also before it is ready: the members must find each other first.
apiVersion: v1
kind: Service
metadata:
  name: kvd-members
  labels: {app: kvd}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: kvd}
  ports:
  - {name: client, port: 2379}
  - {name: peer, port: 2380}
---
# Nodes are drained one at a time, so a majority always runs.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: kvd}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvd
  labels: {app: kvd}
spec:
  serviceName: kvd-members
  replicas: 3
  # All start at once: one alone would wait for the others, and never be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: kvd}
  template:
    metadata:
      labels: {app: kvd}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "2381"
    spec:
      # A leader hands over before it stops, which takes less than a second.
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: kvd}
      securityContext:
        runAsNonRoot: true
        runAsUser: 2379
        runAsGroup: 2379
        fsGroup: 2379
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: kvd
        image: kvd:0.1.0
        command:
        - kvd
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/kvd/data
        - --listen-client-urls=http://0.0.0.0:2379
        - --advertise-client-urls=http://$(POD_NAME).kvd-members:2379
        - --listen-peer-urls=http://0.0.0.0:2380
        - --initial-advertise-peer-urls=http://$(POD_NAME).kvd-members:2380
        - --initial-cluster=kvd-0=http://kvd-0.kvd-members:2380,kvd-1=http://kvd-1.kvd-members:2380,kvd-2=http://kvd-2.kvd-members:2380
        - --initial-cluster-token=kvd.$(POD_NAMESPACE)
        - --listen-metrics-urls=http://0.0.0.0:2381
        - --auto-compaction-retention=1h
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
        # Restarted only when it can't read its own state, never because others are missing.
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 5
          timeoutSeconds: 5
        # A member that fetches all data from the others may take this long.
        startupProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 5
          failureThreshold: 120
        resources:
          requests: {cpu: 100m, memory: 256Mi}
          limits: {memory: 1Gi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /var/lib/kvd}
        - {name: tmp, mountPath: /tmp}
      volumes:
      - name: tmp
        emptyDir: {}
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 8Gi}
