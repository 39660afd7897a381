# Three nodes of the order service. docs/operate/deploying.md explains the settings.
apiVersion: v1
kind: Service
metadata:
  name: orders-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: orders
  ports:
    - name: http
      port: 5001
---
apiVersion: v1
kind: Service
metadata:
  name: orders
spec:
  selector:
    app: orders
  ports:
    - name: http
      port: 80
      targetPort: http
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: orders
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: orders
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: orders
spec:
  serviceName: orders-nodes
  replicas: 3
  # No pod of a new cluster gets ready alone. So all start at once, and their names resolve before they are ready.
  podManagementPolicy: Parallel
  # After each change of the pods, run rollout.sh. A rolling update ignores the disruption budget, and would stop a ready
  # pod while another one is down. The `null` removes the default of an existing StatefulSet.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null
  selector:
    matchLabels:
      app: orders
  template:
    metadata:
      labels:
        app: orders
    spec:
      terminationGracePeriodSeconds: 120
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      # One zone and one machine for each pod, as far as the cluster has them. A volume keeps its pod in the zone of its
      # first start. With three zones, write `DoNotSchedule`, so that a pod waits for room in a zone of its own.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: orders
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: orders
      containers:
        - name: orders
          image: registry.example.com/orders:1
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # Projections are in memory, and indexes and tables on disk. A limit of the processor would delay heartbeats.
          resources:
            requests:
              cpu: 500m
              memory: 1Gi
          ports:
            - name: http
              containerPort: 5001
          # BACKUP_DIR=s3://BUCKET/PREFIX, and the variables AWS_* of that bucket.
          envFrom:
            - secretRef:
                name: orders-backups
          env:
            - name: NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: CLUSTER_MEMBERS
              value: >-
                http://orders-0.orders-nodes:5001,
                http://orders-1.orders-nodes:5001,
                http://orders-2.orders-nodes:5001
            - name: CLUSTER_SECRET
              valueFrom:
                secretKeyRef:
                  name: orders
                  key: cluster-secret
            # No pod starts until the program or a variable says who may call: see docs/operate/deploying.md.
            - name: BIND
              value: 0.0.0.0
            - name: DATA_DIR
              value: /data/node
            - name: BACKUP_EVERY
              value: 1m
            # Kubernetes stops a pod while it removes its endpoint, and load balancers notice that later.
            - name: DRAIN_WAIT
              value: 10s
            # Behind an ingress controller, set TRUSTED_PROXIES to the addresses of its pods.
          # A node may need minutes to read its data before it listens.
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 2
            failureThreshold: 600
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 3
            failureThreshold: 2
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            failureThreshold: 6
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
