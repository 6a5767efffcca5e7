# What "lockctl elect --pod-label" needs besides role.yaml. Kubernetes can't limit this to labels: the
# account may change all pods of the namespace, also their images.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: lockctl-pod-label
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: lockctl-pod-label
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: lockctl-pod-label}
subjects:
  - {kind: ServiceAccount, name: lockctl}
