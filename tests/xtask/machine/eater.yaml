# Takes 512 MiB. That is enough for an eviction, and too little for the kernel to kill a process.
apiVersion: v1
kind: Pod
metadata: {name: eater}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: eater, image: 'busybox:1', command: [sh, -c, 'dd if=/dev/zero bs=512M count=1 | sleep 9999']}]
