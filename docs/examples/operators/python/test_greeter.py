import os
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import yaml
from kubernetes import client, config

HERE = Path(__file__).parent
GREETINGS = ("example.com", "v1", "default", "greetings")


class GreeterTest(unittest.TestCase):
    def spawn(self, *command, **options):
        process = self.enterContext(subprocess.Popen(command, **options))
        self.addCleanup(process.kill)
        return process

    def setUp(self):
        cluster = self.spawn("steer", "test-cluster", stdout=subprocess.PIPE)
        kubeconfig = Path(self.enterContext(tempfile.TemporaryDirectory()), "kubeconfig")
        kubeconfig.write_bytes(cluster.stdout.read())
        config.load_kube_config(str(kubeconfig))
        definition = yaml.safe_load((HERE.parent / "greetings.yaml").read_text())
        client.ApiextensionsV1Api().create_custom_resource_definition(definition)
        operator = [sys.executable, "-m", "kopf", "run", "--standalone", "--all-namespaces", HERE / "greeter.py"]
        self.spawn(*operator, env={**os.environ, "KUBECONFIG": str(kubeconfig)})

    def eventually(self, read, expected):
        deadline = time.monotonic() + 60
        while read() != expected and time.monotonic() < deadline:
            time.sleep(0.02)
        self.assertEqual(read(), expected)

    def test_a_greeting_owns_a_config_map_with_its_message(self):
        custom, core = client.CustomObjectsApi(), client.CoreV1Api()

        def status():
            return custom.get_namespaced_custom_object(*GREETINGS, "ada").get("status")

        def messages():
            maps = core.list_namespaced_config_map("default", field_selector="metadata.name=ada")
            return [item.data["message"] for item in maps.items]

        ada = {"apiVersion": "example.com/v1", "kind": "Greeting", "metadata": {"name": "ada"}, "spec": {"name": "Ada"}}
        custom.create_namespaced_custom_object(*GREETINGS, ada)
        self.eventually(status, {"message": "Hello, Ada!"})

        custom.patch_namespaced_custom_object(*GREETINGS, "ada", {"spec": {"salutation": "Welcome"}})
        self.eventually(messages, ["Welcome, Ada!"])

        custom.delete_namespaced_custom_object(*GREETINGS, "ada")
        self.eventually(messages, [])
