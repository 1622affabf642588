"""Test clusters, and the fixture in a real run of pytest."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from steersman.testing import Cluster, SteerError

PACKAGE = Path(__file__).resolve().parent.parent

TESTS = """
import os
import pytest

@pytest.mark.steersman(nodes=2)
def test_options(steersman_cluster):
    assert os.environ["KUBECONFIG"] == str(steersman_cluster.kubeconfig)
    assert len(steersman_cluster.steer("get", "nodes", "-o", "name").split()) == 2
    steersman_cluster.steer("apply", "-f", "-", input="{apiVersion: v1, kind: Secret, metadata: {name: first}}")

def test_new_cluster(steersman_cluster):
    assert "first" not in steersman_cluster.steer("get", "secrets", "-o", "name")

def test_no_cluster():
    assert os.environ["KUBECONFIG"] == os.devnull

def test_failure(steersman_cluster):
    steersman_cluster.steer("get", "pod/absent")
"""


class ClusterTest(unittest.TestCase):
    def test_a_cluster_has_its_options_and_ends(self):
        with Cluster(api_only=True, kubernetes_version="1.35") as cluster:
            self.assertIn("v1.35", cluster.steer("version"))
            self.assertEqual(cluster.steer("get", "nodes", "-o", "name"), "")
        self.assertFalse(cluster.kubeconfig.exists())

    def test_a_failed_start_has_the_message_of_steer(self):
        with self.assertRaisesRegex(SteerError, "(?s)did not start.*--kubernetes-version"):
            Cluster(kubernetes_version="0.9")

    def test_each_test_of_pytest_gets_a_cluster_and_a_failure_gets_a_diagnosis(self):
        path = os.pathsep.join([str(PACKAGE), os.environ.get("PYTHONPATH", "")])
        variables = {"PYTHONPATH": path, "KUBECONFIG": os.devnull, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "test_example.py").write_text(TESTS)
            command = [sys.executable, "-m", "pytest", "-p", "steersman.pytest_plugin", "--strict-markers"]
            result = subprocess.run(
                command, cwd=directory, env={**os.environ, **variables}, capture_output=True, text=True
            )
        output = result.stdout + result.stderr
        self.assertIn("1 failed, 3 passed", output)
        self.assertIn("`steer get pod/absent` failed", output)
        self.assertRegex(output, r"steer why \(steersman_cluster\) -+\n\S")
