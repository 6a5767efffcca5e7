# The permissions that a pod requires to use locks and elections in its own namespace.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: lockctl
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: lockctl
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update, delete, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: lockctl
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: lockctl}
subjects:
  - {kind: ServiceAccount, name: lockctl}
