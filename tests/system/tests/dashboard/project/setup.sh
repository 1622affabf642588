#!/bin/sh
# Creates the projects that checks.js expects, all in the namespace `team`. Runs in an empty directory, with the binary
# in $STEER, an administrator's $KUBECONFIG and the server's folder in $BACKUPS. Writes
# the tokens `editor.token` and `viewer.token`.
#
# Every value that a page must hide contains "hush".
set -eu

for grant in editor:edit viewer:view; do
  name=${grant%:*}
  "$STEER" access grant "$name" --role "${grant#*:}" --namespace team --allow-host-access >"$name.kubeconfig"
  # The token is the last word of the kubeconfig.
  awk 'NF { word = $NF } END { print word }' "$name.kubeconfig" >"$name.token"
done

as_editor() { "$STEER" "$@" --kubeconfig editor.kubeconfig; }
deploy() { as_editor deploy --observe 0s --no-site-checks "$@"; }
mkdir shop blog wiki production preview
# Without root, a process pod's volume is a symbolic link in its working directory.
workdir=$PWD/production

# A Compose project whose label, `my_shop`, differs from the name in its releases, `my-shop`.
write_shop() {
  cat >shop/compose.yaml <<EOF
name: my_shop
services:
  web:
    image: shop/web:$1
    command: [sh, -c, "echo '<b>web $1</b> started with' \$\$DB_PASSWORD; $2", --token, hush-argument-$1]
    environment: {DB_PASSWORD: hush-password-$1, REGION: unchanged, ONLY_IN_$1: '\${ONLY}'}
    labels: {api-key: hush-label-$1}
    healthcheck: {test: [CMD, sh, -c, "$3", --token, hush-probe-$1], interval: 1s, start_period: 5m}
    stop_grace_period: 0s
    x-steersman: {host: shop.example.com, port: 8000}
  db:
    image: shop/db:1
    command: [sh, -c, "echo db started; exec sleep 3600"]
    stop_grace_period: 0s
    working_dir: $workdir
    volumes: ["data:$workdir/data"]
volumes: {data: {}}
EOF
}
echo ONLY=hush-only >shop/.env
echo ONLY=hush-preview >shop/.env.preview
write_shop 1 'exec sleep 3600' true
deploy -f shop
# The line counts as part of release 1 only if it is logged before release 2 starts.
attempts=0
until as_editor logs deployment/web | grep -q started; do
  attempts=$((attempts + 1))
  [ "$attempts" -lt 600 ] || exit 1
  sleep 0.1
done
write_shop 2 'exec sleep 3600' true
deploy -f shop
(
  workdir=$PWD/preview
  write_shop 2 'exec sleep 3600' true
  deploy -f shop --preview pr-7
)
write_shop 3 'exit 1' false
if deploy -f shop; then
  echo "release 3 should have failed" >&2
  exit 1
fi

# A project of manifests. Its ConfigMap is large enough to split each record over two Secrets.
write_blog() {
  cat >blog/blog.yaml <<EOF
apiVersion: v1
kind: Secret
metadata: {name: blog}
stringData: {key: hush-key-$1}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: blog}
data: {TOKEN: hush-token-$1}
---
apiVersion: v1
kind: Service
metadata: {name: blog}
spec: {selector: {app: blog}, ports: [{port: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: blog}
spec:
  replicas: 0
  selector: {matchLabels: {app: blog}}
  template:
    metadata: {labels: {app: blog}}
    spec:
      containers: [{name: main, image: "<img src=x onerror=alert($1)>", envFrom: [{configMapRef: {name: blog}}]}]
EOF
}
for part in 1 2; do
  printf '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "pages-%s"}, "data": {"text": "%0200000d"}}' \
    "$part" 0 >"blog/pages-$part.json"
done
write_blog 1
deploy -f blog
write_blog 2
deploy -f blog

# An Ingress that no project owns, which leads to the blog. An empty value also turns on maintenance mode.
as_editor apply -f - <<EOF
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: by-hand, annotations: {steersman.io/maintenance: ""}}
spec:
  rules:
  - host: a-rather-long-host-name-that-does-not-fit-on-a-phone.blog.example.com
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: blog, port: {number: 8080}}}}]}
EOF

# A Compose project without releases.
cat >wiki/compose.yaml <<EOF
services:
  pages:
    image: wiki:1
    command: [sh, -c, "echo wiki started; exec sleep 3600"]
    stop_grace_period: 0s
EOF
as_editor apply -f wiki --namespace team

"$STEER" backup save --name full --backup-dir "$BACKUPS"
"$STEER" backup save --name objects-only --without-volumes --backup-dir "$BACKUPS"
# The record that scheduled backups to a repository write.
"$STEER" apply -f - <<EOF
apiVersion: v1
kind: ConfigMap
metadata: {name: steersman-backups, namespace: kube-system}
data: {repository: '{"lastWhole": "2020-01-01T00:00:00Z", "failure": "the disk is full"}'}
EOF
