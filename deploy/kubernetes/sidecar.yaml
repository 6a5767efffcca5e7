# Leader election with a sidecar. The application runs in every pod, and checks http://127.0.0.1:8701/leader
# before it does work that is reserved for the leader.
# Requires role.yaml, role-pod-label.yaml, and Kubernetes 1.29 or later.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: scheduler
spec:
  replicas: 3
  selector:
    matchLabels: {app: scheduler}
  template:
    metadata:
      labels: {app: scheduler}
    spec:
      serviceAccountName: lockctl
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: lockctl
          # No image is published. Build one with "make release", push it to your registry, and use that name here.
          image: lockctl:v0.3.0
          # This makes lockctl a native sidecar, which receives SIGTERM only after the application has exited.
          # As a regular container, it would resign while the application was still working.
          restartPolicy: Always
          args: [elect, scheduler, --again, --pod-label, leader=scheduler, --listen, ":8701"]
          env:
            - {name: LOCKCTL_BACKEND, value: "k8s://"}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: LOCKCTL_RESIGN_TOKEN, valueFrom: {fieldRef: {fieldPath: metadata.uid}}} # enables /resign
          startupProbe:
            httpGet: {path: /healthz, port: 8701}
            periodSeconds: 1
            failureThreshold: 30
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
      containers:
        - name: scheduler
          image: example.com/scheduler:1
          env:
            - {name: LOCKCTL_RESIGN_TOKEN, valueFrom: {fieldRef: {fieldPath: metadata.uid}}} # for a preStop hook
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata:
  name: scheduler-leader
spec:
  selector: {app: scheduler, leader: scheduler}
  ports:
    - {name: http, port: 80, targetPort: 8080}
