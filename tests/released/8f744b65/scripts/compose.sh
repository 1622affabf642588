# docs/guides/compose.md. Its node is simulated, so that no image is needed.
export STEERSMAN_NODES=0 STEERSMAN_SIMULATED_NODES=1 STEERSMAN_DEFAULT_RUNTIME=simulated
mkdir shop
cd shop
cat > compose.yaml <<'END'
services:
  web:
    image: nginx:1.27
    x-steersman: {host: shop.localhost, port: 80}
    depends_on: [db]
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: example}
    volumes: [data:/var/lib/postgresql/data]
volumes:
  data:
END
# Files of other tools, as the folder of an application has them.
printf 'apiVersion: skaffold/v4beta11\nkind: Config\nmetadata: {name: shop}\n' > skaffold.yaml
printf '{"name": "shop"}\n' > package.json
printf 'apiVersion: v1\nkind: ConfigMap\nmetadata: {name: extra}\n' > extra.yaml

steer up --detach --wait
steer kubeconfig --merge
steer get pods -n shop
exits 1 steer get configmap extra
steer delete -f .
steer apply -f compose.yaml --wait

steer convert > shop.yaml
kubectl apply -f shop.yaml
sed -i 's/nginx:1.27/nginx:1.28/' compose.yaml
steer apply -f . --wait
steer get deployment web -n shop -o yaml | grep 'image: nginx:1.28'

steer apply -f . -f extra.yaml
steer delete -f . -f extra.yaml
steer get pvc data -n shop
steer delete namespace shop
steer down

printf 'services:\n  app:\n    image: app:${TAG:?}\n' > compose.yaml
exits 1 steer up --detach --wait
exits 1 steer up --detach -f compose.yaml
exits 1 steer convert
steer up --detach --no-compose
steer down
