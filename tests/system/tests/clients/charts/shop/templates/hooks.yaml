apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-migrate-{{ .Release.Revision }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
spec:
  backoffLimit: 0
  template:
    metadata:
      annotations:
        steersman.io/simulated-run-for: 10ms
        steersman.io/simulated-exit-code: {{ quote .Values.migrationExitCode }}
    spec:
      restartPolicy: Never
      containers: [{name: migrate, image: example.com/shop:{{ .Values.flavour }}}]
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-cleanup
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: hook-succeeded
spec:
  template:
    metadata:
      annotations: {steersman.io/simulated-run-for: 10ms}
    spec:
      restartPolicy: Never
      containers: [{name: cleanup, image: example.com/shop:{{ .Values.flavour }}}]
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  annotations:
    helm.sh/hook: test
    steersman.io/simulated-run-for: 10ms
spec:
  restartPolicy: Never
  containers: [{name: test, image: example.com/shop:{{ .Values.flavour }}}]
