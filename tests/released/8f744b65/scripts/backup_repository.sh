# docs/guides/backup-repository.md with a directory, processes.md and moving-volumes.md.
cat > db.yaml <<END
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: db, namespace: shop}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Pod
metadata: {name: db, namespace: shop}
spec:
  runtimeClassName: process
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      command: [sh, -c, 'test -e data/rows || date +%N > data/rows; echo rows: \$\$(cat data/rows); exec sleep 1000']
      workingDir: $HOME
      volumeMounts: [{name: db, mountPath: $HOME/data}]
  volumes: [{name: db, persistentVolumeClaim: {claimName: db}}]
END
export STEERSMAN_BACKUP_REPOSITORY=~/repository STEERSMAN_BACKUP_KEY_FILE=~/backup.key
steer backup repository init
steer up --detach --wait -f db.yaml
soon 'steer logs db -n shop | grep rows: > rows.txt'
steer volume list -n shop

steer backup repository save
steer backup repository list | grep ' 1/1 '
exits 1 steer backup repository restore -n shop --claim db
steer backup repository restore -n shop --claim db --as db-old
steer get pvc db-old -n shop
steer down --delete-data

steer up --detach --restore latest
soon 'steer logs db -n shop | grep -f rows.txt'
steer down

export RESTIC_REPOSITORY=~/repository RESTIC_PASSWORD_FILE=backup.key
restic dump --tag claim=shop/db latest /volume.tar | tar -t | grep rows
