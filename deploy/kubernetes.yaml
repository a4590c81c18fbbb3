# A cluster of three nodes on Kubernetes 1.28 or newer. With the image of deploy/Dockerfile where the cluster's
# machines get it (put its name below), a secret that all nodes share, and the password that clients log in with:
#
#   kubectl create secret generic sierradb-cluster --from-literal=secret="$(openssl rand -hex 32)" \
#       --from-literal=password="$(openssl rand -hex 16)"
#   kubectl apply -f deploy/kubernetes.yaml
#   kubectl rollout status statefulset/sierradb
#   kubectl exec sierradb-0 -- sierradb status
#
# Clients inside the cluster connect to sierradb:9090 and log in with the secret's `password`, which their pods can take
# as a variable (valueFrom: secretKeyRef). In Sentinel mode, that address is enough: they are given the pods' IPs.
#
# For a continuous backup (docs/operate/archive.md), make one more secret before the pods start. An encryption key goes
# into the first one, and is then a file in /etc/sierradb:
#
#   kubectl create secret generic sierradb-archive --from-literal=SIERRADB_ARCHIVE_URL=s3://BUCKET/PREFIX \
#       --from-literal=SIERRADB_ARCHIVE_ENDPOINT=https://... --from-literal=SIERRADB_ARCHIVE_REGION=... \
#       --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#   kubectl exec sierradb-0 -- sierradb archive restore        # once all volumes are lost
#
# The same secret takes the storage's other settings (docs/operate/s3.md), such as SIERRADB_ARCHIVE_PROXY or
# SIERRADB_ARCHIVE_SSE. For a role in place of the two keys, set serviceAccountName below, and add one of these. EKS
# gives the pods their token and its variables:
#
#       --from-literal=SIERRADB_ARCHIVE_CREDENTIALS_PROVIDER=container        # EKS Pod Identity
#       --from-literal=SIERRADB_ARCHIVE_CREDENTIALS_PROVIDER=web_identity \
#       --from-literal=SIERRADB_ARCHIVE_CREDENTIALS_URL=https://sts.REGION.amazonaws.com
#
# For a new image, other settings or more pods, edit this file, and let the script wait for a healthy cluster before
# each pod. `kubectl apply` doesn't, and it undoes an earlier `kubectl scale`:
#
#   deploy/kubernetes-apply deploy/kubernetes.yaml
#
# Further pods join by themselves. SIERRADB_NETWORK_PEERS stays as it is: it names the nodes that the cluster began with.
# Before pods go, move their replicas away, and afterwards lower `replicas` here, too:
#
#   kubectl exec sierradb-0 -- sierradb cluster remove 4
#   kubectl scale statefulset/sierradb --replicas=4

# The nodes' names among each other: sierradb-0.sierradb-peers and so on. Nodes that aren't ready have theirs too,
# or they could never find each other to become it.
apiVersion: v1
kind: Service
metadata:
  name: sierradb-peers
  labels: {app.kubernetes.io/name: sierradb}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: sierradb}
  ports:
    - {name: cluster, port: 9190, targetPort: cluster}
    - {name: client, port: 9090, targetPort: client}
---
# What clients use: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: sierradb
  labels: {app.kubernetes.io/name: sierradb}
spec:
  selector: {app.kubernetes.io/name: sierradb}
  ports:
    - {name: client, port: 9090, targetPort: client}
---
# Draining machines takes one node at a time: two of three replicas are needed to write.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sierradb
  labels: {app.kubernetes.io/name: sierradb}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: sierradb}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sierradb
  labels: {app.kubernetes.io/name: sierradb}
spec:
  serviceName: sierradb-peers
  replicas: 3
  # All at once: after a stop of all, no node alone can get a quorum together. Updates still go one by one.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  # A node that is ready again runs this long before the next one goes. It leads its buckets again only after 30 s.
  # Older controllers ignore this with Parallel; deploy/kubernetes-apply doesn't depend on it.
  minReadySeconds: 15
  selector:
    matchLabels: {app.kubernetes.io/name: sierradb}
  template:
    metadata:
      labels: {app.kubernetes.io/name: sierradb}
    spec:
      # The account that is bound to the archive's role.
      # serviceAccountName: sierradb
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than preStop and supervisor.stop_timeout_ms together.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # Each on a machine of its own, where there are enough.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: sierradb}
        # With SIERRADB_NODE_ZONE below:
        # - maxSkew: 1
        #   topologyKey: topology.kubernetes.io/zone
        #   whenUnsatisfiable: DoNotSchedule
        #   labelSelector:
        #     matchLabels: {app.kubernetes.io/name: sierradb}
      containers:
        - name: sierradb
          image: sierradb:latest
          imagePullPolicy: IfNotPresent
          envFrom:
            - secretRef: {name: sierradb-archive, optional: true}
          env:
            - name: SIERRADB_NODE_INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            # Spreads each bucket over the zones, and so moves the replicas of a running cluster. Pods have this label
            # from Kubernetes 1.35 on; before, set node.zone in the `nodes` entries of a configuration file.
            # - name: SIERRADB_NODE_ZONE
            #   valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # In the order of the pods' ordinals.
            - name: SIERRADB_NETWORK_PEERS
              value: sierradb-0.sierradb-peers:9190,sierradb-1.sierradb-peers:9190,sierradb-2.sierradb-peers:9190
            # A file, not a variable: what is in the environment is seen in more places.
            - {name: SIERRADB_CLUSTER_SECRET_FILE, value: /etc/sierradb/secret}
            - {name: SIERRADB_NETWORK_PASSWORD_FILE, value: /etc/sierradb/password}
            # Sockets in memory, not on the volume: not every volume's file system has them.
            - {name: SIERRADB_RUN_DIR, value: /run/sierradb/run}
          ports:
            - {name: client, containerPort: 9090}
            - {name: cluster, containerPort: 9190}
            - {name: http, containerPort: 9290}
          # live: it answers clients, whether the others are there or not; a lost quorum restarts nobody. ready: its
          # buckets are recovered and its replicas up to date.
          startupProbe:
            exec: {command: [sierradb-health, live]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 300
          livenessProbe:
            exec: {command: [sierradb-health, live]}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            exec: {command: [sierradb-health, ready]}
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 2
          # Services forget a node that stops only after a moment; new connections are taken until then.
          lifecycle:
            preStop: {exec: {command: [sleep, "5"]}}
          # The caches take 768 MiB of this limit, and a quarter of what exceeds 2.5 GiB. The rest is for the clients'
          # buffers and what is in flight.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: run, mountPath: /run/sierradb}
            - {name: secret, mountPath: /etc/sierradb, readOnly: true}
            - {name: backups, mountPath: /backups}
      volumes:
        # Mode 0440 in the end: fsGroup lets the group read it, others may not.
        - name: secret
          secret: {secretName: sierradb-cluster, defaultMode: 0400}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        # For `sierradb backup /backups`. It ends with the pod: fetch backups by `kubectl cp`, or claim a volume here.
        - name: backups
          emptyDir: {}
  # Kept when the StatefulSet is removed or made smaller.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
