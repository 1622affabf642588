"""Seven demonstrations, each on its own cluster."""

import time
import traceback

from k4s import KubernetesCluster


def document(kind, name, **spec):
    """Returns a YAML document. JSON is valid YAML."""
    import json

    return json.dumps({"kind": kind, "metadata": {"name": name}, "spec": spec})


def worker(name, function, **parameters):
    return document("Container", name, module="workers", function=function, parameters=parameters)


def stream(*documents):
    return "\n---\n".join(documents)


def basic(cluster):
    cluster.apply_yaml(worker("echo-1", "echo_worker", prefix="HELLO"))
    time.sleep(2)
    cluster.api.send_to_container("echo-1", "Hello World")
    future = cluster.api.send_to_container("echo-1", "test message", expect_response=True)
    print(f"Response: {future.result(timeout=20)}")


def balancing(cluster):
    cluster.apply_yaml(
        stream(
            worker("echo-template", "echo_worker", prefix="REPLICA"),
            document("ReplicaSet", "echo-rs", container="echo-template", replicas=3),
            document("Service", "echo-service", selector="echo-rs-*"),
        )
    )
    time.sleep(3)
    print(f"Containers: {[container.name for container in cluster.list_resources('Container')]}")
    for number in range(6):
        cluster.api.send_to_service("echo-service", f"message {number}")
    time.sleep(1)


def scaling(cluster):
    cluster.apply_yaml(worker("template", "echo_worker"))
    for replicas in (2, 5, 2):
        cluster.apply_yaml(document("ReplicaSet", "scalable", container="template", replicas=replicas))
        end = time.monotonic() + 30
        while time.monotonic() < end:
            names = [c.name for c in cluster.list_resources("Container") if c.name.startswith("scalable-")]
            if len(names) == replicas:
                break
            time.sleep(0.2)
        print(f"Replicas: {len(names)} {names}")


def communication(cluster):
    cluster.apply_yaml(
        stream(
            worker("aggregator", "aggregator_worker", window_size=3),
            worker("processor", "processor_worker", operation="uppercase", forward_to="aggregator"),
        )
    )
    time.sleep(2)
    for word in ("one", "two", "three", "four", "five"):
        cluster.api.send_to_container("processor", word)
    time.sleep(2)


def pipeline(cluster):
    cluster.apply_yaml(
        stream(
            worker("reverse-template", "processor_worker", operation="reverse"),
            document("ReplicaSet", "reverse-rs", container="reverse-template", replicas=2),
            document("Service", "reverser", selector="reverse-rs-*"),
            worker("generator", "generator_worker", target="reverser", interval=0.5, count=5),
        )
    )
    time.sleep(8)


def calculator(cluster):
    cluster.apply_yaml(
        stream(
            worker("calc-template", "calculator_worker"),
            document("ReplicaSet", "calc-rs", container="calc-template", replicas=2),
            document("Service", "calculator", selector="calc-rs-*"),
        )
    )
    time.sleep(3)
    for operation, operands in (("sum", [1, 2, 3, 4, 5]), ("product", [2, 3, 4]), ("average", [10, 20, 30, 40])):
        request = {"operation": operation, "operands": operands}
        future = cluster.api.send_to_service("calculator", request, expect_response=True)
        print(f"{operation} of {operands}: {future.result(timeout=20)}")


def crud(cluster):
    print("1. Create")
    cluster.apply_yaml(worker("crud", "echo_worker", prefix="V1"))
    print("2. Read")
    print(f"   Parameters: {cluster.get_resource('Container', 'crud').parameters}")
    print("3. Update")
    cluster.apply_yaml(worker("crud", "echo_worker", prefix="V2"))
    print(f"   Parameters: {cluster.get_resource('Container', 'crud').parameters}")
    print("4. List")
    print(f"   Containers: {[container.name for container in cluster.list_resources('Container')]}")
    print("5. Delete")
    cluster.delete_resource("Container", "crud")
    print(f"   Resource exists: {cluster.get_resource('Container', 'crud') is not None}")


DEMOS = [
    ("Basic Container Deployment", basic),
    ("ReplicaSet with Load Balancing", balancing),
    ("Dynamic Scaling", scaling),
    ("Inter-Container Communication", communication),
    ("Generator -> Service Pipeline", pipeline),
    ("Calculator Request-Response Service", calculator),
    ("Resource CRUD Operations", crud),
]


def heading(text):
    print(f"\n{'=' * 60}\n{text}\n{'=' * 60}", flush=True)


def main():
    for number, (title, _) in enumerate(DEMOS, 1):
        print(f"{number}. {title}")
    failed = 0
    for number, (title, demo) in enumerate(DEMOS, 1):
        heading(f"DEMO {number}: {title}")
        cluster = KubernetesCluster()
        try:
            cluster.start()
            demo(cluster)
        except Exception as error:
            failed += 1
            print(f"Demo {number} failed: {error}")
            traceback.print_exc()
        finally:
            cluster.stop()
    heading("ALL DEMOS COMPLETED" if not failed else f"{failed} OF {len(DEMOS)} DEMOS FAILED")
    return 1 if failed else 0


if __name__ == "__main__":
    raise SystemExit(main())
