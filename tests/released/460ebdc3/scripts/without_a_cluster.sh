# docs/guides/test-clusters.md and simulate.md, and a script that starts a cluster unless one responds.
steer test-cluster -- kubectl get nodes
exits 3 steer test-cluster -- sh -c 'exit 3'
assets=$(steer envtest-assets bin/steersman)
test -x "$assets/kube-apiserver"

steer test-cluster -- sh -ec '
  kubectl apply -f docs/examples/hello.yaml
  kubectl rollout status deployment/hello
  kubectl get all,nodes,pv,pvc,pdb -A -o yaml > dump.yaml
  steer simulate --from-cluster --exit-code'
steer simulate -f dump.yaml --nodes dump.yaml --svg timeline.svg
test -s timeline.svg

exits 1 steer get nodes
steer up --detach
steer kubeconfig --merge
steer down

# The user's own kubeconfig is not read while the variable names that of the local cluster.
steer up --detach --data-dir other
steer kubeconfig --merge --data-dir other
rm -r ~/.local/state/steersman
export KUBECONFIG=~/.local/state/steersman/kubeconfig
exits 1 steer get nodes
steer down --data-dir other
