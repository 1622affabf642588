# docs/guides/history.md, saving-and-moving.md and backups.md.
steer up --detach
steer kubeconfig --merge
kubectl create configmap settings --from-literal colour=blue
before=$(kubectl get configmap settings -o 'jsonpath={.metadata.resourceVersion}')
steer state save monday.state
steer backup save
kubectl patch configmap settings -p '{"data": {"colour": "green"}}'

steer history configmap/settings | grep 'data.colour: blue -> green'
steer get configmap settings -o yaml --at "$before" | grep 'colour: blue'
steer diff --at "$before" > changes.txt
grep 'configmaps/settings' changes.txt
exits 1 steer get configmap settings --at 1

steer backup prune --backup-retention 2
backup=$(steer backup list | grep -o 'on-demand-[^ ]*' | head -n 1)
steer down
steer backup restore "$backup"
steer up --detach
steer get configmap settings -o yaml | grep 'colour: blue'
steer down

cp ~/.local/state/steersman/encryption.keys keys
mkdir -m 700 moved && mv keys moved/encryption.keys
steer state load monday.state --data-dir moved
steer up --detach --data-dir moved
steer get configmap settings --kubeconfig moved/kubeconfig
steer down --data-dir moved
