"""A step-by-step example on one cluster."""

import time

from k4s import KubernetesCluster

ECHO = """
kind: Container
metadata:
  name: echo
spec:
  module: workers
  function: echo_worker
  parameters:
    prefix: "ECHO"
"""

CALCULATOR = """
kind: Container
metadata:
  name: calc-template
spec:
  module: workers
  function: calculator_worker
  parameters: {}
---
kind: ReplicaSet
metadata:
  name: calc-rs
spec:
  container: calc-template
  replicas: %d
---
kind: Service
metadata:
  name: calculator
spec:
  selector: "calc-rs-*"
"""

PIPELINE = """
kind: Container
metadata:
  name: aggregator
spec:
  module: workers
  function: aggregator_worker
  parameters:
    window_size: 3
---
kind: Container
metadata:
  name: processor
spec:
  module: workers
  function: processor_worker
  parameters:
    operation: uppercase
    forward_to: aggregator
"""


def main():
    cluster = KubernetesCluster()
    cluster.start()
    try:
        print("\nExample 1: an echo worker")
        cluster.apply_yaml(ECHO)
        time.sleep(2)
        future = cluster.api.send_to_container("echo", "Hello World", expect_response=True)
        print(f"Answer: {future.result(timeout=20)}")

        print("\nExample 2: a calculator with 3 replicas")
        cluster.apply_yaml(CALCULATOR % 3)
        time.sleep(3)
        request = {"operation": "sum", "operands": [1, 2, 3, 4, 5]}
        future = cluster.api.send_to_service("calculator", request, expect_response=True)
        print(f"Sum result: {future.result(timeout=20)}")

        print("\nExample 3: scaling to 5 replicas")
        cluster.apply_yaml(CALCULATOR % 5)
        time.sleep(3)
        print(f"Replicas: {cluster.get_resource('ReplicaSet', 'calc-rs').replicas}")

        print("\nExample 4: a pipeline")
        cluster.apply_yaml(PIPELINE)
        time.sleep(2)
        for word in ("one", "two", "three"):
            cluster.api.send_to_container("processor", word)
        time.sleep(2)

        print("\nDemo Summary")
        for kind in ("Container", "ReplicaSet", "Service"):
            names = [resource.name for resource in cluster.list_resources(kind)]
            print(f"{kind}: {len(names)} ({', '.join(names)})")
        print("Shown: containers, replica sets, services, scaling, answers, pipelines")
    finally:
        cluster.stop()


if __name__ == "__main__":
    main()
