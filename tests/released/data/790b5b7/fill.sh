# Makes the objects of these clusters, with some history: sh fill.sh KUBECONFIG
export KUBECONFIG=$1
steer apply -f objects.yaml --wait --timeout 60s
for number in $(seq 0 199); do
    printf -- '---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: note-%03d, namespace: shop, labels: {part: "%d"}}\n' "$number" $((number % 4))
    printf 'data: {number: "%d", text: "line one\\nline two of %d"}\n' "$number" "$number"
done | steer apply -f -
for version in 2 3; do
    kubectl -n shop set env deploy/web VERSION=$version
    kubectl -n shop rollout status deploy/web --timeout=60s
done
kubectl -n shop patch cm note-007 -p '{"data":{"number":"seven"}}'
kubectl -n shop create cm gone --from-literal=a=b
kubectl -n shop delete cm gone
kubectl -n shop scale deploy/api --replicas=2
# Some minutes later, so that no start makes new jobs.
kubectl -n shop patch cj each-minute -p '{"spec":{"suspend":true}}'
