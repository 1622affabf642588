# The start of docs/getting-started.md, in the folder of an application whose Compose file is for Docker.
mkdir application
cd application
printf 'services:\n  app:\n    image: app:${TAG:?}\n' > docker-compose.yml
printf 'apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n' > app.yaml

steer up --detach --node-name first
exits 1 steer get configmap settings
steer apply -f app.yaml
steer get configmap settings
steer down

printf 'services:\n  app:\n    build: missing\n' > docker-compose.yml
steer up --detach --data-dir ~/other
steer get nodes --kubeconfig ~/other/kubeconfig
steer down --data-dir ~/other
