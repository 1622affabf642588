# docs/guides/releases.md, without root. The database runs nginx too, since the registry of the test has no other image.
mkdir shop
cat > shop/compose.yaml <<'END'
services:
  web:
    build: .
    environment: {CURRENCY: EUR}
    x-steersman: {host: shop.localhost, port: 80}
  db:
    image: nginx:1.27
    volumes: ["data:/data"]
volumes:
  data:
END
printf 'FROM docker.io/library/nginx:1.27\nCOPY index.html /usr/share/nginx/html/\n' > shop/Dockerfile
steer up --detach
cd shop
export CHECKOUT="$PWD" CURL_CA_BUNDLE=~/.local/state/steersman/ca.crt

echo 'Tea for 3 euros' > index.html
steer deploy --observe 0s
sed -i 's/EUR/USD/' compose.yaml
steer deploy --observe 0s
soon 'curl -sf https://shop.localhost:10443'
steer compose exec db sh -c 'echo 7 > /data/orders'

steer releases | grep '^shop  *2  *Current'
steer releases --diff 1 | grep 'EUR -> USD'
steer rollback 1
soon 'steer compose exec web env | grep CURRENCY=EUR'
steer compose exec db grep 7 /data/orders

steer deploy --preview prices --observe 0s
soon 'curl -sf https://prices.shop.localhost:10443'
exits 1 steer exec -n shop-preview-prices db-0 -- test -e /data/orders
steer get previews -n shop | grep shop-preview-prices
steer delete preview prices -n shop
steer down
