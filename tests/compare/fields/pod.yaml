# A valid pod with most fields. tests/src/variations.rs describes how it is used.
apiVersion: v1
kind: Pod
metadata: {name: a}
spec:
  activeDeadlineSeconds: 5
  dnsPolicy: None
  dnsConfig: {nameservers: [192.0.2.1], searches: [a.example], options: [{name: ndots, value: "2"}]}
  hostAliases: [{ip: 192.0.2.2, hostnames: [a.example]}]
  hostname: a
  subdomain: a
  hostUsers: true
  imagePullSecrets: [{name: a}]
  nodeSelector: {a: b}
  os: {name: linux}
  readinessGates: [{conditionType: a.example/b}]
  resourceClaims: [{name: a, resourceClaimName: a}, {name: b, resourceClaimTemplateName: b}]
  resources: {limits: {cpu: "4"}}
  restartPolicy: Never
  schedulerName: a
  serviceAccountName: default
  schedulingGates: [{name: a}]
  shareProcessNamespace: true
  terminationGracePeriodSeconds: 9
  tolerations: [{key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 1}]
  topologySpreadConstraints:
  - {maxSkew: 1, minDomains: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule, nodeAffinityPolicy: Honor, nodeTaintsPolicy: Honor,
     matchLabelKeys: [c], labelSelector: {matchLabels: {a: b}}}
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - {matchExpressions: [{key: a, operator: In, values: [b]}], matchFields: [{key: metadata.name, operator: In, values: [b]}]}
      preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchExpressions: [{key: a, operator: Exists}]}}]
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
      - {topologyKey: a, namespaces: [a], matchLabelKeys: [c], mismatchLabelKeys: [d], namespaceSelector: {matchLabels: {a: b}},
         labelSelector: {matchExpressions: [{key: a, operator: In, values: [b]}]}}
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: a}}]
  securityContext:
    appArmorProfile: {type: Localhost, localhostProfile: a}
    fsGroup: 1
    fsGroupChangePolicy: Always
    runAsGroup: 1
    runAsUser: 1
    seLinuxChangePolicy: Recursive
    seccompProfile: {type: Localhost, localhostProfile: a}
    supplementalGroups: [1]
    supplementalGroupsPolicy: Strict
    sysctls: [{name: kernel.shm_rmid_forced, value: "1"}]
  initContainers: [{name: i, image: a, restartPolicy: Always}]
  containers:
  - name: a
    image: a
    imagePullPolicy: Never
    terminationMessagePolicy: File
    ports: [{name: a, containerPort: 1, hostPort: 1, protocol: UDP}]
    env:
    - {name: A, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: "metadata.labels['a']"}}}
    - {name: B, valueFrom: {resourceFieldRef: {containerName: a, resource: limits.cpu, divisor: 1m}}}
    - {name: C, valueFrom: {secretKeyRef: {name: a, key: a}}}
    envFrom: [{prefix: A, configMapRef: {name: a}}]
    resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}]
    resources: {requests: {cpu: "1"}, limits: {memory: 1Gi}, claims: [{name: a, request: a}]}
    volumeMounts:
    - {name: a, mountPath: /a, subPath: a, mountPropagation: None, readOnly: true, recursiveReadOnly: Enabled}
    - {name: b, mountPath: /b, subPathExpr: a}
    volumeDevices: [{name: c, devicePath: /c}]
    livenessProbe: {httpGet: {port: a, scheme: HTTP, httpHeaders: [{name: a, value: b}]}, terminationGracePeriodSeconds: 1}
    startupProbe: {grpc: {port: 1}}
    lifecycle: {postStart: {tcpSocket: {port: 1}}, preStop: {sleep: {seconds: 1}}}
    securityContext:
      allowPrivilegeEscalation: false
      appArmorProfile: {type: RuntimeDefault}
      capabilities: {add: [CHOWN]}
      privileged: false
      procMount: Default
      seccompProfile: {type: RuntimeDefault}
  volumes:
  - {name: a, emptyDir: {sizeLimit: 1Gi}}
  - {name: b, hostPath: {path: /a, type: File}}
  - {name: c, persistentVolumeClaim: {claimName: a}}
  - {name: d, secret: {secretName: a, defaultMode: 1, items: [{key: a, path: a, mode: 1}]}}
  - name: e
    downwardAPI:
      defaultMode: 1
      items:
      - {path: a, mode: 1, fieldRef: {fieldPath: metadata.name}}
      - {path: b, resourceFieldRef: {containerName: a, resource: limits.memory, divisor: 1Mi}}
  - name: f
    projected:
      defaultMode: 1
      sources:
      - serviceAccountToken: {path: a, expirationSeconds: 600}
      - configMap: {name: a, items: [{key: a, path: b, mode: 1}]}
      - secret: {name: a, items: [{key: a, path: c}]}
      - downwardAPI: {items: [{path: d, fieldRef: {fieldPath: "metadata.annotations['a']"}}]}
  - name: g
    ephemeral:
      volumeClaimTemplate:
        metadata: {labels: {a: b}}
        spec: {accessModes: [ReadWriteOnce], volumeMode: Block, storageClassName: a, resources: {requests: {storage: 1Gi}},
               dataSource: {kind: PersistentVolumeClaim, name: a}}
  - {name: h, csi: {driver: a.example, nodePublishSecretRef: {name: a}}}
  - {name: i, nfs: {server: a, path: /a}}
  - {name: j, iscsi: {targetPortal: a, iqn: "iqn.2001-04.com.example:a", lun: 1}}
  - {name: k, fc: {targetWWNs: [a], lun: 1}}
  - {name: l, gitRepo: {repository: a, directory: a}}
  - {name: m, flexVolume: {driver: a}}
  - {name: o, awsElasticBlockStore: {volumeID: a, partition: 1}}
  - {name: p, rbd: {monitors: [a], image: a}}
