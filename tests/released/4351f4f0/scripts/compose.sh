# docs/guides/compose.md, without root. The database runs nginx too, since the registry of the test has no other image.
mkdir shop
cat > shop/compose.yaml <<'END'
services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]
    environment: {RELEASE: one}
    depends_on: [db]
  db:
    image: nginx:1.27
    volumes: [data:/data]
volumes:
  data:
END
cd shop
export CHECKOUT="$PWD"
steer compose up -d --wait
steer compose ps | grep '^shop-web-1 .*0.0.0.0:8080->80/tcp'
soon "curl -s localhost:8080 | grep 'Welcome to nginx!'"

soon "steer compose logs web | grep '^web-1  *| .*GET /'"
steer compose exec db touch /data/orders
exits 3 steer compose exec db sh -c 'exit 3'
steer compose run --rm web nginx -t
soon 'steer why web'

sed -i 's/RELEASE: one/RELEASE: two/' compose.yaml
steer compose up -d --wait
steer compose exec web env | grep RELEASE=two
# docs/reference/pod-logs.md: the request went to the pod that has been replaced.
soon "steer logs web --since 1h | grep 'GET /'"
steer rollout undo statefulset/web -n shop
steer rollout status statefulset/web -n shop
soon 'steer compose exec web env | grep RELEASE=one'

printf 'services:\n  web:\n    ports: !reset []\n    x-steersman: {host: shop.localhost, port: 80}\n' > compose.override.yaml
steer compose down
steer compose up -d --wait
soon "curl -s --cacert ~/.local/state/steersman/ca.crt https://shop.localhost:10443 | grep 'Welcome to nginx!'"
steer compose exec db test -e /data/orders
steer compose down -v
soon 'exits 1 steer get pvc data -n shop'
steer down
