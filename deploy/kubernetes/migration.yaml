# Runs a database migration under a lock. Pods that start together run the init container one at a time:
# the first applies the migration, and the others find nothing to do. No pod serves traffic before the
# migration is complete. The application's image must contain lockctl.
# Requires role.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 3
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
    spec:
      serviceAccountName: lockctl
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: migrate
          image: example.com/shop:1
          command: [lockctl, hold, shop-migration, --, migrate, up]
          env:
            - {name: LOCKCTL_BACKEND, value: "k8s://"}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
      containers:
        - name: shop
          image: example.com/shop:1
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
