# Leader election for a Deployment. The application runs only in the leader's pod, and the Service routes
# traffic to that pod. The application's image must contain lockctl.
# Requires role.yaml and role-pod-label.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: billing
spec:
  replicas: 3
  selector:
    matchLabels: {app: billing}
  template:
    metadata:
      labels: {app: billing}
    spec:
      serviceAccountName: lockctl
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: billing
          image: example.com/billing:1
          command: [lockctl, elect, billing, --pod-label, leader=billing, --listen, ":8701", --, billing]
          env:
            - {name: LOCKCTL_BACKEND, value: "k8s://"}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: LOCKCTL_RESIGN_TOKEN, valueFrom: {fieldRef: {fieldPath: metadata.uid}}} # enables /resign
          # Probe lockctl rather than the application, which does not run in the standby pods.
          livenessProbe:
            httpGet: {path: /healthz, port: 8701}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata:
  name: billing
spec:
  selector: {app: billing, leader: billing}
  ports:
    - {name: http, port: 80, targetPort: 8080}
