# docs/guides/authority.md.
steer up --detach
cp ~/.local/state/steersman/kubeconfig old.kubeconfig
steer authority add
steer authority status
soon 'steer authority switch'
steer authority status
soon 'steer authority retire'
soon 'steer get nodes'
soon 'exits 1 steer get nodes --kubeconfig old.kubeconfig'
steer down
