# Apply this CronJob in several clusters, and a lock lets only one of them run each tick. The Secret holds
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
      # The other clusters exit with code 75. A retry would repeat the tick after the lock's release.
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          terminationGracePeriodSeconds: 300
          securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
          containers:
            - name: settle
              image: example.com/settle:1
              command: [lockctl, hold, settle, --try, --min-hold, 10m, --, settle]
              env:
                - {name: LOCKCTL_BACKEND, valueFrom: {secretKeyRef: {name: lockctl, key: backend}}}
                - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
                - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
              securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
