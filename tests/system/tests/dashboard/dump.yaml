# A failed pull, a stalled rollout and a Service without pods, as Kubernetes reports them.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Node
  metadata: {name: node-1, uid: node, creationTimestamp: "2026-01-01T08:00:00Z"}
  status:
    allocatable: {cpu: "4", memory: 8Gi, pods: "110"}
    conditions: [{type: Ready, status: "True", lastHeartbeatTime: "2026-01-01T09:00:00Z"}]
- apiVersion: v1
  kind: Pod
  metadata: {name: tool, namespace: default, uid: tool, creationTimestamp: "2026-01-01T08:30:00Z"}
  spec: {nodeName: node-1, containers: [{name: main, image: "shop/tool:2.O"}]}
  status:
    phase: Pending
    containerStatuses:
    - {name: main, state: {waiting: {reason: ImagePullBackOff, message: 'Back-off pulling image "shop/tool:2.O": not found'}}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, namespace: default, uid: web, generation: 2, creationTimestamp: "2026-01-01T08:00:00Z"}
  spec:
    replicas: 1
    selector: {matchLabels: {app: web}}
    template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: "shop/web:2"}]}}
  status:
    observedGeneration: 2
    conditions:
    - {type: Progressing, status: "False", reason: ProgressDeadlineExceeded, lastTransitionTime: "2026-01-01T08:40:00Z",
       message: 'ReplicaSet "web-2" has timed out progressing.'}
- apiVersion: v1
  kind: Service
  metadata: {name: orphan, namespace: default, uid: orphan, creationTimestamp: "2026-01-01T08:00:00Z"}
  spec: {selector: {app: absent}, ports: [{port: 80, targetPort: 80, protocol: TCP}]}
