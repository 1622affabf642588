# Valid workloads with most fields. tests/src/variations.rs describes how they are used.
apiVersion: apps/v1
kind: Deployment
metadata: {name: a}
spec:
  replicas: 1
  minReadySeconds: 1
  progressDeadlineSeconds: 9
  revisionHistoryLimit: 1
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 10%, maxUnavailable: 0}}
  selector: {matchLabels: {a: b}}
  template:
    metadata: {labels: {a: b}, annotations: {a: b}}
    spec: {restartPolicy: Always, serviceAccountName: a, priorityClassName: a, runtimeClassName: a, nodeName: a, preemptionPolicy: Never,
           overhead: {cpu: "1"}, hostNetwork: true, hostPID: true, hostUsers: true, containers: [{name: a, image: a}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: a}
spec:
  serviceName: a
  minReadySeconds: 1
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}
  volumeClaimTemplates: [{metadata: {name: a}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  selector: {matchLabels: {a: b}}
  template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: a}
spec:
  minReadySeconds: 1
  revisionHistoryLimit: 1
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  selector: {matchLabels: {a: b}}
  template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: a}
spec:
  schedule: "1 * * * *"
  timeZone: UTC
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 1
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      activeDeadlineSeconds: 1
      backoffLimitPerIndex: 1
      completionMode: Indexed
      completions: 3
      managedBy: a.example/b
      maxFailedIndexes: 1
      parallelism: 1
      podReplacementPolicy: Failed
      ttlSecondsAfterFinished: 1
      successPolicy: {rules: [{succeededIndexes: 0-1, succeededCount: 1}]}
      podFailurePolicy:
        rules:
        - {action: FailIndex, onExitCodes: {containerName: a, operator: In, values: [1]}}
        - {action: Ignore, onPodConditions: [{type: a, status: "True"}]}
      template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: a}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}
  minReplicas: 1
  maxReplicas: 2
  behavior: {scaleUp: {stabilizationWindowSeconds: 1, selectPolicy: Min, policies: [{type: Pods, value: 1, periodSeconds: 1}]}}
  metrics:
  - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 1}}}
  - {type: ContainerResource, containerResource: {name: cpu, container: a, target: {type: AverageValue, averageValue: "1"}}}
  - {type: Pods, pods: {metric: {name: a}, target: {type: AverageValue, averageValue: "1"}}}
  - {type: Object, object: {describedObject: {apiVersion: v1, kind: Service, name: a}, metric: {name: a}, target: {type: Value, value: "1"}}}
  - {type: External, external: {metric: {name: a}, target: {type: Value, value: "1"}}}
