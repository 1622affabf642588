"""The interface where the guide does not show it: mistakes, workers that fail, and the life of resources."""

import contextlib
import io
import json
import pathlib
import sys
import time
import unittest

import yaml

PACKAGE = pathlib.Path(__file__).resolve().parents[1]
sys.path[:0] = [str(PACKAGE), str(PACKAGE / "tests")]

import k4s  # noqa: E402
from k4s import ApiError, Controller, KubernetesCluster, Resource, ResourceStore  # noqa: E402

#: Far above what anything here takes, in seconds.
TIMEOUT = 60

CLUSTER = KubernetesCluster()


def setUpModule():
    assert CLUSTER.api is None
    CLUSTER.start()


def tearDownModule():
    CLUSTER.stop()


def document(kind, name, **spec):
    return json.dumps({"kind": kind, "metadata": {"name": name}, "spec": spec})


def odd(name, function):
    return document("Container", name, module="odd_workers", function=function)


def said(action):
    """Returns what is printed meanwhile."""
    with contextlib.redirect_stdout(io.StringIO()) as output:
        action()
    return output.getvalue()


def eventually(look, what):
    end = time.monotonic() + TIMEOUT
    while not look():
        if time.monotonic() > end:
            raise AssertionError(f"not within {TIMEOUT} s: {what}")
        time.sleep(0.05)


class Views(unittest.TestCase):
    def test_the_store_writes_and_reads_the_cluster(self) -> None:
        store = ResourceStore(CLUSTER)
        service = Resource("Service", "stored", {"selector": "a-*"})
        with self.assertRaisesRegex(ValueError, "not found"):
            store.update(service)
        store.create(service)
        with self.assertRaisesRegex(ValueError, "exists already"):
            store.create(service)
        store.update(Resource("Service", "stored", {"selector": "b-*"}))
        self.assertEqual(CLUSTER.get_resource("Service", "stored").selector, "b-*")
        self.assertEqual([store.delete("Service", "stored"), store.delete("Service", "stored")], [True, False])
        with self.assertRaisesRegex(ApiError, "nothing to run"):
            store.create(Resource("Container", "hollow"))
        with self.assertRaisesRegex(ValueError, "unknown kind"):
            store.list("Pod")

    def test_each_kind_has_a_controller_class(self) -> None:
        classes = [k4s.ContainerController, k4s.ReplicaSetController, k4s.ServiceController]
        for kind, controller_class in zip(["Container", "ReplicaSet", "Service"], classes):
            self.assertIsInstance(CLUSTER.controllers[kind], controller_class)
            self.assertIsInstance(controller_class(CLUSTER.store), Controller)
            self.assertEqual(controller_class(CLUSTER.store).kind, kind)

    def test_a_controller_waits_for_the_workers(self) -> None:
        sets = Controller(CLUSTER.store, "ReplicaSet")
        pair = Resource("ReplicaSet", "pair", {"container": "pattern", "replicas": 2})
        with self.assertRaisesRegex(TimeoutError, "ReplicaSet pair"):
            sets.reconcile(pair, timeout=0)
        self.assertIn("pair", sets.pending())

        pattern = Resource("Container", "pattern", {"module": "workers", "function": "echo_worker"})
        CLUSTER.controllers["Container"].reconcile(pattern, timeout=TIMEOUT)
        sets.reconcile(pair, timeout=TIMEOUT)
        self.assertEqual(sets.status()["pair"], {"ready": 2})
        self.assertTrue(CLUSTER.store.delete("ReplicaSet", "pair") and CLUSTER.store.delete("Container", "pattern"))


class Documents(unittest.TestCase):
    def test_what_cannot_be_applied_is_told_and_the_rest_is_applied(self):
        stream = "---\n".join(
            [
                "metadata: {name: nameless}\n",
                "kind: Container\n",
                "kind: Pod\nmetadata: {name: other}\n",
                "",
                document("Container", "empty") + "\n",
                document("ReplicaSet", "none", container="a", replicas="three") + "\n",
                odd("good", "silent") + "\n",
            ]
        )
        output = said(lambda: CLUSTER.apply_yaml(stream))
        for expected in (
            "without a kind",
            "without a name",
            "Skipped Pod other",
            "nothing to run",
            'spec.replicas is "three"',
            "Created Container: good",
        ):
            self.assertIn(expected, output)

    def test_what_cannot_be_read_raises_after_the_documents_before(self):
        with self.assertRaises(yaml.YAMLError):
            CLUSTER.apply_yaml(odd("before", "silent") + "\n---\nkind: [\n")
        self.assertIsNotNone(CLUSTER.get_resource("Container", "before"))
        with self.assertRaises(AttributeError):
            CLUSTER.apply_yaml("- a list")

    def test_unknown_resources_are_none(self):
        self.assertIsNone(CLUSTER.get_resource("Container", "nobody"))
        self.assertEqual(CLUSTER.list_resources("Deployment"), [])
        self.assertIn("Container nobody not found", said(lambda: CLUSTER.delete_resource("Container", "nobody")))


class Messages(unittest.TestCase):
    def test_unknown_names_and_empty_services_are_errors_that_name_them(self):
        CLUSTER.apply_yaml(document("Service", "lonely", selector="nothing-*"))
        for send, name in (
            (CLUSTER.api.send_to_container, "nobody"),
            (CLUSTER.api.send_to_service, "nowhere"),
            (CLUSTER.api.send_to_service, "lonely"),
        ):
            with self.assertRaisesRegex(ValueError, name):
                send(name, 1)

    def test_any_value_comes_back_as_it_was(self):
        CLUSTER.apply_yaml(odd("picky-values", "picky"))
        for value in (None, 1.5, "ü\n", {"a": [1, None]}, (1, 2, 3), {1: {2}}, b"bytes"):
            future = CLUSTER.api.send_to_container("picky-values", value, expect_response=True)
            self.assertEqual(future.result(timeout=TIMEOUT), value)

    def test_a_worker_that_raises_fails_the_question_and_is_started_again(self):
        CLUSTER.apply_yaml(odd("picky", "picky"))
        future = CLUSTER.api.send_to_container("picky", "boom", expect_response=True)
        with self.assertRaisesRegex(Exception, "without a response"):
            future.result(timeout=TIMEOUT)
        again = CLUSTER.api.send_to_container("picky", "fine", expect_response=True)
        self.assertEqual(again.result(timeout=TIMEOUT), "fine")

    def test_workers_that_do_not_answer_leave_the_caller_its_deadline(self):
        CLUSTER.apply_yaml(odd("silent", "silent") + "\n---\n" + odd("stuck", "stuck"))
        for name in ("silent", "stuck"):
            future = CLUSTER.api.send_to_container(name, 1, expect_response=True)
            with self.assertRaises(Exception) as raised:
                future.result(timeout=0.5)
            self.assertIn("Timeout", type(raised.exception).__name__)

    def test_a_worker_that_has_ended_says_so(self):
        CLUSTER.apply_yaml(odd("brief", "brief"))

        def ended():
            future = CLUSTER.api.send_to_container("brief", 1, expect_response=True)
            with contextlib.suppress(Exception):
                future.result(timeout=1)
            return future.done() and "has ended" in str(future.exception())

        eventually(ended, "the container has ended")


class Life(unittest.TestCase):
    def test_replicas_are_numbered_and_filled_in(self):
        def names():
            return sorted(c.name for c in CLUSTER.list_resources("Container") if c.metadata == {"replicaset": "many"})

        CLUSTER.apply_yaml(document("ReplicaSet", "many", container="one", replicas=3))
        self.assertEqual(names(), [], "there is nothing to copy yet")
        CLUSTER.apply_yaml(odd("one", "silent"))
        eventually(lambda: names() == ["many-0", "many-1", "many-2"], "three copies")
        CLUSTER.delete_resource("Container", "many-1")
        eventually(lambda: names() == ["many-0", "many-1", "many-2"], "the gap is filled")
        CLUSTER.apply_yaml(document("ReplicaSet", "many", container="one", replicas=1))
        eventually(lambda: names() == ["many-0"], "the highest go")
        CLUSTER.delete_resource("ReplicaSet", "many")
        eventually(lambda: names() == [], "all go with it")
        self.assertIsNotNone(CLUSTER.get_resource("Container", "one"))


if __name__ == "__main__":
    unittest.main()
