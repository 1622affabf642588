# The README's shop, and docs/guides/access.md, sharing-a-cluster.md, exec-and-port-forward.md and metrics.md.
steer up --detach --wait -f docs/examples/shop.yaml
steer kubeconfig --merge

kubectl create namespace shop
kubectl label namespace shop pod-security.kubernetes.io/enforce=baseline pod-security.kubernetes.io/warn=restricted
kubectl -n shop create quota small --hard=requests.cpu=4,requests.memory=8Gi,pods=20,count/deployments.apps=5

steer access grant ann --role edit --namespace shop --ttl 720h > ann.kubeconfig
steer access list | grep ann
soon 'kubectl --kubeconfig ann.kubeconfig -n shop get pods'
exits 1 kubectl --kubeconfig ann.kubeconfig -n default get pods
steer access revoke ann
soon 'exits 1 kubectl --kubeconfig ann.kubeconfig -n shop get pods'

kubectl exec deploy/shop-web -- env | grep SHOP_API_SERVICE_HOST
exits 7 kubectl exec deploy/shop-web -- sh -c 'exit 7'
soon 'kubectl get --raw /api/v1/namespaces/default/services/shop-web:8080/proxy/'
kubectl get --raw /metrics > metrics.txt
steer down
