# Apply this CronJob in several clusters, and a lock prevents their runs from overlapping. The Secret holds
# the URL of a backend that all the clusters can reach. The application's image must contain lockctl.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: settle
spec:
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
          containers:
            - name: settle
              image: example.com/settle:1
              command: [lockctl, hold, settle, --timeout, 1h, --, settle]
              env:
                - {name: LOCKCTL_BACKEND, valueFrom: {secretKeyRef: {name: lockctl, key: backend}}}
                - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
                - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
              securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
