"""The fixture ``steersman_cluster``. pytest loads this module by the entry point of the package."""

from typing import Any, Generator, Iterator

import pytest

from .testing import Cluster


def pytest_configure(config: Any) -> None:
    config.addinivalue_line(
        "markers", "steersman(nodes, api_only, kubernetes_version): options of the fixture steersman_cluster"
    )


@pytest.fixture
def steersman_cluster(request: Any, monkeypatch: Any) -> Iterator[Cluster]:
    """A new cluster in memory for this test. KUBECONFIG names its kubeconfig meanwhile."""
    marker = request.node.get_closest_marker("steersman")
    with Cluster(*marker.args, **marker.kwargs) if marker else Cluster() as cluster:
        monkeypatch.setenv("KUBECONFIG", str(cluster.kubeconfig))
        yield cluster


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: Any) -> Generator[None, Any, None]:
    """Adds the findings of ``steer why`` to the report of a failed test, for each cluster among its fixtures."""
    report = (yield).get_result()
    if report.when != "call" or not report.failed:
        return
    for name, value in getattr(item, "funcargs", {}).items():
        if isinstance(value, Cluster):
            report.sections.append((f"steer why ({name})", value.steer("why", check=False)))
