apiVersion: v1
kind: Pod
metadata: {name: hooks}
spec:
  runtimeClassName: process
  terminationGracePeriodSeconds: 120
  containers:
  - name: main
    command: [sh, -c, 'trap "echo signalled >> /var/log/hooks; exit" TERM; echo started >> /var/log/hooks; sleep 9999 & wait']
    lifecycle:
      preStop:
        exec: {command: [sh, -c, 'sleep 25; echo preStop >> /var/log/hooks']}
