{{- $name := .Release.Name -}}
{{- $members := printf "%s-members" $name -}}
{{- $client := ternary "https" "http" (ne .Values.clientTlsSecret "") -}}
{{- $peer := ternary "https" "http" (ne .Values.peerTlsSecret "") -}}
{{- $cluster := list -}}
{{- range $i := until (int .Values.replicas) -}}
{{- $cluster = append $cluster (printf "%s-%d=%s://%s-%d.%s:2380" $name $i $peer $name $i $members) -}}
{{- end -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
spec:
  selector: {app: {{ $name }}}
  ports:
  - {name: client, port: 2379}
---
# Gives each member a name of its own, also before it is ready: the members must find each other first.
apiVersion: v1
kind: Service
metadata:
  name: {{ $members }}
  labels: {app: {{ $name }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
  - {name: client, port: 2379}
  - {name: peer, port: 2380}
---
# Nodes are drained one at a time, so a majority always runs.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
spec:
  serviceName: {{ $members }}
  replicas: {{ .Values.replicas }}
  # All start at once: one alone would wait for the others, and never be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {app: {{ $name }}}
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
                matchLabels: {app: {{ $name }}}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 6 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 2379
        runAsGroup: 2379
        fsGroup: 2379
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: kvd
        image: {{ .Values.image }}
        imagePullPolicy: {{ .Values.imagePullPolicy }}
        command:
        - kvd
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/kvd/data
        - --listen-client-urls={{ $client }}://0.0.0.0:2379
        - --advertise-client-urls={{ $client }}://$(POD_NAME).{{ $members }}:2379
        - --listen-peer-urls={{ $peer }}://0.0.0.0:2380
        - --initial-advertise-peer-urls={{ $peer }}://$(POD_NAME).{{ $members }}:2380
        - --initial-cluster={{ join "," $cluster }}
        - --initial-cluster-token={{ $name }}.$(POD_NAMESPACE)
        - --listen-metrics-urls=http://0.0.0.0:2381
        - --auto-compaction-retention={{ .Values.autoCompactionRetention }}
        {{- if .Values.clientTlsSecret }}
        - --cert-file=/etc/kvd/client/tls.crt
        - --key-file=/etc/kvd/client/tls.key
        - --trusted-ca-file=/etc/kvd/client/ca.crt
        {{- end }}
        {{- if .Values.peerTlsSecret }}
        - --peer-cert-file=/etc/kvd/peer/tls.crt
        - --peer-key-file=/etc/kvd/peer/tls.key
        - --peer-trusted-ca-file=/etc/kvd/peer/ca.crt
        {{- end }}
        {{- range .Values.extraFlags }}
        - {{ . | quote }}
        {{- end }}
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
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
        resources: {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /var/lib/kvd}
        - {name: tmp, mountPath: /tmp}
        {{- if .Values.clientTlsSecret }}
        - {name: client-tls, mountPath: /etc/kvd/client, readOnly: true}
        {{- end }}
        {{- if .Values.peerTlsSecret }}
        - {name: peer-tls, mountPath: /etc/kvd/peer, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
      - name: tmp
        emptyDir: {}
      {{- if .Values.clientTlsSecret }}
      - name: client-tls
        secret: {secretName: {{ .Values.clientTlsSecret }}}
      {{- end }}
      {{- if .Values.peerTlsSecret }}
      - name: peer-tls
        secret: {secretName: {{ .Values.peerTlsSecret }}}
      {{- end }}
      {{- with .Values.extraVolumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.storage.className }}
      storageClassName: {{ . }}
      {{- end }}
      resources:
        requests: {storage: {{ .Values.storage.size }}}
