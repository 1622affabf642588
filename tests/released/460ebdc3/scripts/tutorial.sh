# docs/getting-started.md, without root.
steer check
steer up --detach --node-name first

steer apply -f docs/examples/hello.yaml --wait
steer get pods
soon "curl -s http://hello.localhost:10080 | grep -o -m1 'Welcome to nginx!'"

sed 's/index.html/health/' docs/examples/hello.yaml | steer apply -f -
steer get deployments
soon 'exits 1 steer why'
steer history deploy/hello
steer rollout undo deploy/hello
soon 'steer why'

steer agent --detach --server https://127.0.0.1:6443 --token "$(steer token create --token-only)" --node-name second --data-dir ~/second
soon "steer get nodes | grep '^second  *Ready'"
steer scale deploy/hello --replicas 4
steer get pods -o wide

steer down --data-dir ~/second
steer down
