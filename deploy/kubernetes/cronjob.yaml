# The same CronJob in several clusters, whose runs never overlap. The Secret has the URL of a store that
# all of them reach. lockctl is in the application's image.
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
