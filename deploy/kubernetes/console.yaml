# A read-only console for the Leases in its own namespace. With --allow-anonymous, any client that can reach
# the Service sees all names and owners, but no values. To require authentication, use --access instead.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: lockctl-console
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: lockctl-console
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: lockctl-console
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: lockctl-console}
subjects:
  - {kind: ServiceAccount, name: lockctl-console}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: lockctl-console
spec:
  replicas: 1
  selector:
    matchLabels: {app: lockctl-console}
  template:
    metadata:
      labels: {app: lockctl-console}
    spec:
      serviceAccountName: lockctl-console
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: console
          # No image is published. Build one with "make release", push it to your registry, and use that name here.
          image: lockctl:v0.3.0
          # The console rejects unknown host names. These are the Service's; add the name of any Ingress.
          args: [console, --listen, ":8700", --allow-anonymous, --allow-host=lockctl-console, --allow-host=lockctl-console.$(POD_NAMESPACE), --allow-host=lockctl-console.$(POD_NAMESPACE).svc, --allow-host=lockctl-console.$(POD_NAMESPACE).svc.cluster.local]
          env:
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: LOCKCTL_BACKEND, value: "k8s://"}
          livenessProbe:
            httpGet: {path: /healthz, port: 8700}
          readinessProbe:
            httpGet: {path: /readyz, port: 8700}
          resources:
            requests: {cpu: 20m, memory: 64Mi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata:
  name: lockctl-console
spec:
  selector: {app: lockctl-console}
  ports:
    - {name: http, port: 80, targetPort: 8700}
    - {name: http-metrics, port: 8700, targetPort: 8700} # the port that ../prometheus/prometheus.yml scrapes
