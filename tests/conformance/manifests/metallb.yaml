# MetalLB without its webhook, in place of the built-in load balancer, and a web server on each host.
# `addon_metallb.py` defines the custom kinds.
apiVersion: v1
kind: ConfigMap
metadata: {name: steersman-load-balancer, namespace: kube-system}
data: {enabled: "false"}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: metallb}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: metallb}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: metallb, namespace: default}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: controller}
spec:
  selector: {matchLabels: {app: controller}}
  template:
    metadata: {labels: {app: controller}}
    spec:
      serviceAccountName: metallb
      containers:
      - name: controller
        image: 127.0.0.1:5055/metallb:test
        command: [controller, --namespace=default, --pod-name=$(POD), --webhook-mode=disabled]
        env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
        readinessProbe: {tcpSocket: {port: 9120}, periodSeconds: 1}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: speaker}
spec:
  selector: {matchLabels: {app: speaker}}
  template:
    metadata: {labels: {app: speaker}}
    spec:
      serviceAccountName: metallb
      hostNetwork: true
      containers:
      - name: speaker
        image: 127.0.0.1:5055/metallb:test
        command: [speaker, --namespace=default, --pod-name=$(POD), --node-name=$(NODE)]
        env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        securityContext: {capabilities: {add: [NET_RAW]}}
        readinessProbe: {tcpSocket: {port: 9120}, periodSeconds: 1}
---
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: lan}
spec: {addresses: [192.0.2.50-192.0.2.59], autoAssign: true}
---
# The test's LAN client can only reach the first host.
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: lan}
spec: {nodeSelectors: [{matchLabels: {kubernetes.io/hostname: first}}]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: 127.0.0.1:5055/busybox:test
        command: [sh, -c, "echo $NODE > /tmp/index.html && exec httpd -f -h /tmp"]
        env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
        readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 1}
