# The permissions that "lockctl elect --pod-label" requires in addition to role.yaml. Kubernetes RBAC cannot
# restrict "patch" to labels, so the service account can modify any pod in the namespace, including its image.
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
