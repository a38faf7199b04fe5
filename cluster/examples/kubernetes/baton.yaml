# Three nodes as a StatefulSet: README.md beside this file has the steps.

apiVersion: v1
kind: ConfigMap
metadata: { name: baton, labels: { app: baton } }
data:
  # One file for all pods: the variable POD holds the pod's name.
  baton.json5: |
    {
      variables: true,
      node: { name: "${POD}", zone: "${ZONE:-unknown}", dataDirectory: "/var/lib/baton" },

      cluster: {
        name: "mail",
        listen: "0.0.0.0:7400",
        advertise: "${POD}.baton-nodes:7400",         // pods change their addresses, not their names
        peers: ["baton-0.baton-nodes:7400", "baton-1.baton-nodes:7400", "baton-2.baton-nodes:7400"],
        secretFiles: ["/etc/baton-secret/cluster.secret"],
      },

      smtp: {
        hostname: "relay.example.net",
        // Every client logs in. Do not add relayFrom: balancers, NodePorts and service meshes give outside clients an address
        // of the cluster, which would make an open relay. This listener has no TLS; README.md adds one for outside clients.
        listeners: [{ address: "0.0.0.0:2525", authentication: "required", authenticationWithoutTls: true }],
        usersFile: "/etc/baton-secret/users.json5",
      },

      upstreams: [{ name: "own", address: ["smtp.example.com:25"] }],

      delivery: { drainTimeout: "25s" },

      health: { listen: "0.0.0.0:7481" },
    }
---
# Where clients send their mail: baton:25.
apiVersion: v1
kind: Service
metadata: { name: baton, labels: { app: baton } }
spec:
  selector: { app: baton }
  ports: [{ name: smtp, port: 25, targetPort: smtp }]
---
# The pods' names, by which the nodes find each other: they must before any of them can be ready.
apiVersion: v1
kind: Service
metadata: { name: baton-nodes, labels: { app: baton } }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: baton }
  ports: [{ name: cluster, port: 7400 }, { name: health, port: 7481 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: baton, labels: { app: baton } }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: baton } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: baton, labels: { app: baton } }
spec:
  serviceName: baton-nodes
  replicas: 3
  podManagementPolicy: Parallel                       # the first is not ready before there is a second
  selector: { matchLabels: { app: baton } }
  template:
    metadata: { labels: { app: baton } }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # For the preStop hook (10 minutes), delivery.drainTimeout and some seconds more.
      terminationGracePeriodSeconds: 660
      securityContext:
        runAsNonRoot: true
        runAsUser: 2525                               # any ids work; omit all three where the platform assigns them
        runAsGroup: 2525
        fsGroup: 2525
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:                              # three copies on one machine would die with it
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { app: baton } }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: baton } }
      containers:
        - name: baton
          image: baton:0.6.0
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            # Kubernetes 1.35 and later copy this label from the pod's host.
            - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
          ports:
            - { name: smtp, containerPort: 2525 }
            - { name: cluster, containerPort: 7400 }
            - { name: health, containerPort: 7481 }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # For about 100,000 messages a day; see ops/docs/operate/sizing.md.
          resources: { requests: { cpu: 250m, memory: 512Mi } }
          # Opening a long queue takes time.
          startupProbe:
            httpGet: { path: /healthz, port: health }
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            periodSeconds: 2                          # a draining node waits until three probes have failed
            timeoutSeconds: 3
          livenessProbe:
            httpGet: { path: /healthz, port: health }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 40         # a node that hangs need not wait for the others
          lifecycle:
            preStop:
              exec:
                # No pod goes before the one that was replaced last has its copies again. A readiness probe that waited for that
                # would take all pods from the service when one is dead. Meanwhile, and for the seconds in which the service may
                # still send clients here, the node goes on; after SIGTERM it lets busy clients finish and hands over.
                command: [sh, -c, "baton wait --for can-lose-one --timeout 10m; sleep 5"]
          volumeMounts:
            - { name: data, mountPath: /var/lib/baton }
            - { name: configuration, mountPath: /etc/baton, readOnly: true }
            - { name: secret, mountPath: /etc/baton-secret, readOnly: true }
      volumes:
        - { name: configuration, configMap: { name: baton } }
        - { name: secret, secret: { secretName: baton } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
