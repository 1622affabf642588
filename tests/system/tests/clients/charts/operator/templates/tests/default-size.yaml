apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name }}-test
  annotations: {helm.sh/hook: test, helm.sh/hook-weight: "-1"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}
subjects:
  - {kind: ServiceAccount, name: default, namespace: {{ .Release.Namespace }}}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  annotations: {helm.sh/hook: test}
spec:
  restartPolicy: Never
  containers:
    - name: test
      image: none
      command: [sh, -ec]
      args:
        - |
          echo '{"apiVersion": "example.com/v1", "kind": "Pizza", "metadata": {"name": "test"}, "spec": {"topping": "basil"}}' |
            {{ .Values.kubectl }} create --dry-run=server -f - -o 'jsonpath=size {.spec.size}'
