# An object of each built-in kind. `steps` are further requests in its life: a subresource, or "" for the object, with
# the body of a merge patch, or of a POST if it has a kind. `ignored` has the intended differences with their reasons.
# tests/tests/wire/lives.rs describes the rest.
apiVersion: v1
kind: Pod
spec:
  containers: [{name: a, image: "a:1", resources: {limits: {cpu: 100m}}, ports: [{containerPort: 80}], readinessProbe: {httpGet: {port: 80}}}]
  volumes: [{name: a, hostPath: {path: /a}}, {name: b, configMap: {name: b}}]
  serviceAccountName: a
steps:
  - ["", {spec: {activeDeadlineSeconds: 9}}]
  - [binding, {apiVersion: v1, kind: Binding, metadata: {name: life}, target: {name: a}}]
  - [status, {status: {phase: Running, conditions: [{type: Ready, status: "True"}]}}]
  - [ephemeralcontainers, {spec: {ephemeralContainers: [{name: b, image: "a:1"}]}}]
  - [eviction, {apiVersion: policy/v1, kind: Eviction, metadata: {name: life}}]
  - [status, {status: {phase: Succeeded}}]
ignored:
  mutating metadata.managedFields: a Binding has no managed fields here
  validating metadata.managedFields: as above
  first event of POST /eviction: the condition and the deletion are one write, so that no pod which stays has the condition
---
apiVersion: apps/v1
kind: Deployment
spec:
  selector: {matchLabels: {a: b}}
  template: {metadata: {labels: {a: b}}, spec: {serviceAccountName: a, containers: [{name: a, image: a}]}}
steps: [["", {spec: {minReadySeconds: 1}}], ["", {metadata: {annotations: {a: b}}}], [scale, {spec: {replicas: 2}}], [status, {status: {replicas: 1}}]]
ignored:
  mutating metadata.managedFields: a Scale has no managed fields here
---
apiVersion: apps/v1
kind: ReplicaSet
spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}}
steps: [[scale, {spec: {replicas: 2}}], [status, {status: {replicas: 1}}]]
ignored:
  mutating metadata.managedFields: a Scale has no managed fields here
---
apiVersion: apps/v1
kind: StatefulSet
spec:
  selector: {matchLabels: {a: b}}
  template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}
  volumeClaimTemplates: [{metadata: {name: a}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
steps: [[scale, {spec: {replicas: 2}}], [status, {status: {replicas: 1}}]]
ignored:
  mutating metadata.managedFields: a Scale has no managed fields here
---
apiVersion: apps/v1
kind: DaemonSet
spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}}
steps: [["", {spec: {template: {metadata: {labels: {c: d}}}}}], [status, {status: {numberReady: 1}}]]
ignored:
  metadata.annotations: deprecated.daemonset.template.generation serves clients of Kubernetes 1.6
---
{apiVersion: apps/v1, kind: ControllerRevision, revision: 1, data: {a: b}, steps: [["", {revision: 2}]]}
---
apiVersion: v1
kind: ReplicationController
spec: {template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}}
steps: [[scale, {spec: {replicas: 2}}], [status, {status: {replicas: 1}}]]
ignored:
  mutating metadata.managedFields: a Scale has no managed fields here
---
apiVersion: batch/v1
kind: Job
spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}
steps: [["", {spec: {parallelism: 2}}], [status, {status: {active: 1, startTime: "2020-01-01T00:00:00Z"}}]]
ignored:
  validating metadata.labels: Kubernetes adds the labels of the template only when it reads the stored Job
---
apiVersion: batch/v1
kind: CronJob
spec: {schedule: "* * * * *", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}}
steps: [["", {spec: {suspend: true}}], [status, {status: {lastScheduleTime: "2020-01-01T00:00:00Z"}}]]
---
{apiVersion: v1, kind: PodTemplate, template: {spec: {containers: [{name: a, image: a}]}}, steps: [["", {template: {metadata: {labels: {a: b}}}}]]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}
steps: [["", {spec: {behavior: {scaleUp: {stabilizationWindowSeconds: 1}}}}], [status, {status: {desiredReplicas: 1}}]]
ignored:
  metadata.generation: earlier releases count it
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, spec: {minAvailable: 1}, steps: [["", {spec: {minAvailable: 2}}], [status, {status: {currentHealthy: 1}}]]}
---
{apiVersion: v1, kind: ConfigMap, data: {a: b}, steps: [["", {data: {a: c}}], ["", {data: {a: c}}]]}
---
{apiVersion: v1, kind: Secret, stringData: {a: b}, steps: [["", {stringData: {a: c}}]]}
---
{apiVersion: v1, kind: ServiceAccount, steps: [["", {automountServiceAccountToken: false}]]}
---
{apiVersion: v1, kind: LimitRange, spec: {limits: [{type: Container, max: {cpu: "1"}}]}}
---
apiVersion: v1
kind: ResourceQuota
spec: {hard: {pods: '1'}}
steps: [['', {spec: {hard: {pods: '2'}}}], [status, {status: {hard: {pods: '2'}, used: {pods: '1'}}}]]
ignored:
  status: usage is counted with each write, and not by a controller
---
apiVersion: v1
kind: Namespace
steps: [[status, {status: {conditions: [{type: A, status: 'True'}]}}]]
ignored:
  options.preconditions: Kubernetes adds the UID that it has just read
---
{apiVersion: v1, kind: Node, steps: [["", {spec: {unschedulable: true}}], [status, {status: {capacity: {cpu: "1"}}}]]}
---
apiVersion: v1
kind: Service
spec: {ports: [{port: 80}]}
steps: [["", {spec: {type: LoadBalancer, ports: [{port: 80, nodePort: 30080}]}}], [status, {status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}}]]
---
{apiVersion: v1, kind: Endpoints, subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, endpoints: [{addresses: [192.0.2.1]}], ports: [{port: 80}], steps: [["", {ports: [{port: 81}]}]]}
---
{apiVersion: v1, kind: Event, involvedObject: {kind: Pod, name: a, namespace: default}, reason: A, steps: [["", {count: 2}]]}
---
apiVersion: v1
kind: PersistentVolume
spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /a}}
steps: [["", {spec: {storageClassName: a}}], [status, {status: {phase: Available}}]]
---
apiVersion: v1
kind: PersistentVolumeClaim
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
steps: [["", {spec: {volumeName: a}}], [status, {status: {phase: Bound}}]]
ignored:
  validating status: Kubernetes adds the phase only when it reads the stored claim
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: a, steps: [["", {allowVolumeExpansion: true}]]}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
spec: {}
steps: [['', {spec: {podInfoOnMount: true}}]]
ignored:
  metadata.generation: Kubernetes starts to count at the first change
---
{apiVersion: storage.k8s.io/v1, kind: CSINode, spec: {drivers: [{name: a, nodeID: a}]}}
---
{apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, storageClassName: a, steps: [["", {capacity: 1Gi}]]}
---
{apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, spec: {attacher: a, nodeName: a, source: {persistentVolumeName: a}}, steps: [[status, {status: {attached: true}}]]}
---
# Kubernetes would add this finalizer. Steersman has no controller that removes it.
{apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {finalizers: [kubernetes.io/vac-protection]}, driverName: a, parameters: {a: b}}
---
{apiVersion: coordination.k8s.io/v1, kind: Lease, spec: {holderIdentity: a}, steps: [["", {spec: {holderIdentity: b}}]]}
---
{apiVersion: node.k8s.io/v1, kind: RuntimeClass, handler: a}
---
{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, value: 1, steps: [["", {description: a}]]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, steps: [["", {rules: [{verbs: [get], apiGroups: [""], resources: [pods]}]}]]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, roleRef: {kind: Role, name: a}, steps: [["", {subjects: [{kind: User, name: a}]}]]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, roleRef: {kind: ClusterRole, name: a}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, spec: {podSelector: {}}, steps: [["", {spec: {ingress: [{ports: [{port: 80}]}]}}]]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
spec: {defaultBackend: {service: {name: a, port: {number: 80}}}}
steps: [["", {spec: {ingressClassName: a}}], [status, {status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}}]]
---
{apiVersion: networking.k8s.io/v1, kind: IngressClass, spec: {controller: example.com/a}}
---
{apiVersion: networking.k8s.io/v1, kind: IPAddress, metadata: {name: 192.0.2.1}, spec: {parentRef: {resource: pods, name: a}}}
---
{apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, spec: {cidrs: [192.0.2.0/24]}, steps: [[status, {status: {conditions: []}}]]}
---
{apiVersion: resource.k8s.io/v1, kind: DeviceClass, spec: {}, steps: [["", {spec: {selectors: [{cel: {expression: "true"}}]}}]]}
---
{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}, steps: [[status, {status: {allocation: {}}}]]}
---
{apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, spec: {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}}}
---
{apiVersion: resource.k8s.io/v1, kind: ResourceSlice, spec: {driver: a.io, nodeName: a, pool: {name: a, resourceSliceCount: 1}}, steps: [["", {spec: {devices: [{name: a}]}}]]}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
spec: {type: Limited, limited: {limitResponse: {type: Reject}}}
steps: [["", {spec: {limited: {lendablePercent: 1}}}], [status, {status: {conditions: [{type: A, status: "True"}]}}]]
---
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
spec:
  signerName: example.com/a
  usages: [client auth]
  request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlJQ2REQ0NBVndDQVFBd0x6RU5NQXNHQTFVRUF3d0VhbUZ1WlRFTk1Bc0dBMVVFQ2d3RWRHVmhiVEVQTUEwRwpBMVVFQ2d3R1ozVmxjM1J6TUlJQklqQU5CZ2txaGtpRzl3MEJBUUVGQUFPQ0FROEFNSUlCQ2dLQ0FRRUEwYitTCkwyaDZubXRWUUlRbmpzVjMwa01jeHExNXJCMURnVmlNVkNKTlR5Tmx2WFgyaTZjZ1daVkIvRGNlaUt6TGhjYmoKcWNVdy9icUIzbFk2OWo2NURRYXYxVHFKVVJkVEFSck9GR1psUGZrT0pMdVFKRG1ra3N5bE1hTVpWT3BsRThjMgo0eEJ2MGhmclpVSHpPYXNlb3B0Z0hxRmZKdTRrajltWDVkYUR0b0RaSHhVckZHNHBrMG0vVVBhU0JmMUlKNlF4ClZMdHQyaDZxVVFDRFY5ZnA2TWN1UE5ZRDh2czZaTUhLd2RTdUJveTJTVmlrbUFVTEUzdlpjTGdobTVvelphaEIKT0QrTGd5ZzF3VkhQMlB6WXI3N2J5SDZFREJPbnVKOURZTmQyUCtVbEFlS2JVOHNETnBCb3RLMTlwRXI4cnUzZAp6ZlNjb1hxNTY3dzNrc2p1SHdJREFRQUJvQUF3RFFZSktvWklodmNOQVFFTEJRQURnZ0VCQU15bVZBR08yeFNJCnk1VjJRRmh0enh1bUhNRW1zSGdXa3lWZXYxOUF1dG4zSEd1UkU5K1lVaCtOWXdnTktzUERRZ2w2UVRrQ2hsdmwKOFY5U0lMa0xybXBYclhkNUtIV2JHb2Z6MVJpaFhiMGdpWDhnUDJVdFJMeFNmNmlSdW1ZbXBWNlZPaDF6aHlwbApQWXBwY01GY214RnNVOEsvaUR1Z0MyUThBUEk1bWtJMmNuLzdHRW1XcFNDY293NTlyU3FSWERWbU5EQkROQTlPCjFQZHplSEQ5aC9VM0RucFVVTHF3YTZ6SXNqQlMxTm5hV3RWWkVoWi9NRkExTGl0RVVuVXJRSXdPTVQySlR0OGYKZi9uUEJvTzhvOFJZSGN1azkrQVBRUmhpUFJiZWlGWFVDWXB5Vkpjak5HVkNPL0M0SzM1NFNEOE91b2Jhcjcybwo5ZEd3VmZ3UlJZOD0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
steps: [[approval, {status: {conditions: [{type: Approved, status: "True"}]}}]]
ignored:
  metadata.managedFields: Kubernetes records no manager for the spec, which cannot change
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
spec: {policyName: a, validationActions: [Deny], matchResources: {}}
steps: [["", {spec: {policyName: b}}]]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
webhooks: [{name: a.b.c, clientConfig: {service: {namespace: a, name: a}}, sideEffects: None, admissionReviewVersions: [v1]}]
