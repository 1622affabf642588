# docs/guides/production.md on one host and without root, so without Let's Encrypt. A shell script stands in for the SQL.
steer up --detach --listen 0.0.0.0:6443
steer access grant me --role cluster-admin --all-namespaces --remote > me.kubeconfig
mkdir shop
cd shop
export CHECKOUT="$PWD" CURL_CA_BUNDLE=~/.local/state/steersman/ca.crt KUBECONFIG=~/me.kubeconfig
steer get nodes

cat > compose.yaml <<'END'
name: shop
services:
  web:
    build: .
    x-steersman: {host: shop.localhost, port: 80}
    depends_on:
      migrate: {condition: service_completed_successfully}
  migrate:
    image: nginx:1.27
    command: sh -e /schema.sh
    environment: {PGPASSWORD: "${DB_PASSWORD:?}"}
    volumes: ["./schema.sh:/schema.sh:ro", "data:/data"]
volumes:
  data:
END
printf 'FROM docker.io/library/nginx:1.27\nCOPY index.html /usr/share/nginx/html/\n' > Dockerfile
echo 'Tea for sale' > index.html
echo 'touch /data/orders' > schema.sh
exits 1 steer deploy
echo DB_PASSWORD=0123456789abcdef > .env
steer deploy --observe 0s
soon 'curl -sf https://shop.localhost:10443'

echo 'ls /data/order' >> schema.sh
exits 1 steer deploy
soon 'curl -sf https://shop.localhost:10443'

steer access grant ci --role edit --namespace shop --ttl 90d --remote > ../ci.kubeconfig
sed -i 's/order$/orders/' schema.sh
KUBECONFIG=../ci.kubeconfig steer deploy --observe 0s
steer releases | grep '^shop  *2  *Undone  *me '
steer releases | grep '^shop  *3  *Current  *ci '

unset KUBECONFIG
steer backup save --volumes | grep '1 of 1 volumes saved'
steer down
