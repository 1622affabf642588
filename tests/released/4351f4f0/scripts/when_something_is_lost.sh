# docs/guides/when-something-is-lost.md on one host, with a process in place of the database.
cat > db.yaml <<END
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      runtimeClassName: process
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          command: [sleep, "1000"]
          volumeMounts: [{name: data, mountPath: $HOME/data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
END
# rows CLAIM: prints the path of the file in the volume of a claim.
rows() {
  volume=$(kubectl get pvc "$1" -n shop -o 'jsonpath={.spec.volumeName}')
  echo "$(kubectl get pv "$volume" -o 'jsonpath={.spec.local.path}')/rows"
}
export STEERSMAN_BACKUP_REPOSITORY=~/repository STEERSMAN_BACKUP_KEY_FILE=~/backup.key
steer backup repository init
steer up --detach --wait -f db.yaml
steer kubeconfig --merge
echo saved > "$(rows data-db-0)"
steer backup repository save
steer backup repository check
echo damaged > "$(rows data-db-0)"

steer backup repository restore -n shop --claim data-db-0 --as earlier
grep saved "$(rows earlier)"
steer backup repository restore -n shop --claim data-db-0 --replace --dry-run
# A namespace gets only what it lacks.
steer backup repository restore -n shop
grep damaged "$(rows data-db-0)"
steer backup repository restore -n shop --claim data-db-0 --replace
grep saved "$(rows data-db-0)"

steer down --delete-data
unset STEERSMAN_BACKUP_REPOSITORY STEERSMAN_BACKUP_KEY_FILE

# Two of three servers.
steer server --detach --data-dir ~/a --listen 127.0.0.1:6443
export KUBECONFIG=~/a/kubeconfig
for server in b:6444 c:6445; do
  token=$(steer cluster add --token-only)
  steer server --detach --data-dir ~/"${server%:*}" --listen "127.0.0.1:${server#*:}" --join https://127.0.0.1:6443 --token "$token"
done
kubectl create namespace before
steer down --data-dir ~/c
steer down --data-dir ~/b
steer down --data-dir ~/a
steer state recover --data-dir ~/a --dry-run
steer state recover --data-dir ~/a
steer server --detach --data-dir ~/a --listen 127.0.0.1:6443
steer get namespace before
kubectl create namespace after
steer down --data-dir ~/a
