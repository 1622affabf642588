# docs/guides/from-k3s.md up to the copy of the data. Its node is simulated, so that no image is needed.
export STEERSMAN_NODES=0 STEERSMAN_SIMULATED_NODES=1 STEERSMAN_DEFAULT_RUNTIME=simulated
cat > local-path.yaml <<'END'
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local-path
provisioner: steersman.io/local
volumeBindingMode: WaitForFirstConsumer
END
cat > site.yaml <<'END'
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: site}
spec:
  storageClassName: local-path
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: site}
spec:
  selector: {matchLabels: {app: site}}
  template:
    metadata: {labels: {app: site}}
    spec:
      containers:
        - name: web
          image: nginx:1.27
          ports: [{containerPort: 80}]
          volumeMounts: [{name: pages, mountPath: /usr/share/nginx/html}]
      volumes:
        - {name: pages, persistentVolumeClaim: {claimName: site}}
---
apiVersion: v1
kind: Service
metadata: {name: site}
spec:
  selector: {app: site}
  ports: [{port: 80}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: site
  annotations: {traefik.ingress.kubernetes.io/router.entrypoints: web}
spec:
  ingressClassName: traefik
  rules:
    - host: site.example.com
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: site, port: {number: 80}}}}
END

steer up --detach --listen 0.0.0.0:6443
steer kubeconfig --merge
test -z "$(kubectl get pods --all-namespaces -o name)"
kubectl apply -f local-path.yaml
steer apply -f site.yaml --wait
steer get pvc site | grep 'Bound.*local-path'
soon 'steer why'
steer down
