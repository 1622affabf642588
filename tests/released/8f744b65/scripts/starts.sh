# docs/guides/configuration.md, ci.md, test-clusters.md and kubernetes.md.
steer up --detach --listen 0.0.0.0:6443 --max-pods 200
steer restart
soon "steer get nodes -o json | grep '\"pods\": \"200\"'"
steer down
steer up --detach > start.txt 2>&1
grep -e '--listen=0.0.0.0:6443' start.txt
steer down --delete-data
test ! -e ~/.local/state/steersman

steer test-cluster --kubernetes-version 1.35 -- kubectl get --raw /version | grep '"v1.35'
steer envtest-assets bin/k8s/1.35.0-linux-amd64

mkdir -p ~/.kube
steer test-cluster --detach > ~/.kube/config
KUBECONFIG=~/.kube/config steer apply -f docs/examples/hello.yaml --wait --timeout 2m
# Without a local cluster, commands that only read use the kubeconfig of kubectl.
steer get nodes
steer why deploy/hello
exits 1 steer delete deployment hello
ln -s steer "$(dirname "$(command -v steer)")/kubectl-why"
kubectl why deploy/hello
steer test-cluster --stop
steer test-cluster --stop
