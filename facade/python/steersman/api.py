"""Messages from a script to the workers of a cluster."""

import fnmatch
import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Optional

from .client import ApiError, Client
from .values import Values

#: Timeout for a message and its response, in seconds.
TIMEOUT = 30
#: Retry interval while a worker starts, in seconds.
RETRY_INTERVAL = 0.1
#: Maximum number of concurrent requests.
MAX_QUESTIONS = 64
#: Errors that a starting worker causes before it takes the message, so that a retry is safe.
STARTING = ("NotFound", "NotReady", "NoEndpoint", "Ended")

#: Final phases: the worker does not restart.
ENDED = ("Succeeded", "Failed")


class KubernetesAPI:
    """Sends values to containers and services by name."""

    def __init__(self, client: Client, values: Values):
        self._client = client
        self._values = values
        self._questions = ThreadPoolExecutor(MAX_QUESTIONS, thread_name_prefix="question")

    def send_to_container(self, container_name: str, value: Any, expect_response: bool = False) -> Optional[Future]:
        """Sends a value; with ``expect_response`` returns a future for the response.

        Raises ValueError if the container does not exist.
        """
        container = self._find("Container", container_name)
        if container is None:
            raise ValueError(f"Container {container_name} not found")
        if container["status"].get("phase") in ENDED:
            return self._lost(container_name, expect_response)
        return self._send("pods", container_name, value, expect_response)

    def send_to_service(self, service_name: str, value: Any, expect_response: bool = False) -> Optional[Future]:
        """Sends a value to one of the containers that a service matches, like :meth:`send_to_container`.

        Raises ValueError if the service does not exist or matches no container.
        """
        service = self._find("Service", service_name)
        if service is None:
            raise ValueError(f"Service {service_name} not found")
        selector = service["spec"]["selector"]
        containers = self._client.request("GET", "/k4s/Container", namespace=self._client.namespace)["items"]
        if not any(fnmatch.fnmatchcase(container["metadata"]["name"], selector) for container in containers):
            raise ValueError(f"Service {service_name} matches no container: its selector is {selector!r}")
        return self._send("services", service_name, value, expect_response)

    def close(self) -> None:
        """Cancels requests that have not been sent."""
        self._questions.shutdown(wait=False)

    @staticmethod
    def _lost(container_name: str, expect_response: bool) -> Optional[Future]:
        """Raises an error if the worker has returned and takes no messages."""
        error = RuntimeError(f"Container {container_name} has ended and takes no messages")
        if not expect_response:
            print(error, flush=True)
            return None
        future: Future = Future()
        future.set_exception(error)
        return future

    def _find(self, kind: str, name: str) -> Optional[dict]:
        try:
            return self._client.request("GET", f"/k4s/{kind}/{name}", namespace=self._client.namespace)
        except ApiError as error:
            if error.code == 404:
                return None
            raise

    def _send(self, plural: str, name: str, value: Any, expect_response: bool) -> Optional[Future]:
        value = self._values.write(value)
        path = f"/api/v1/namespaces/{self._client.namespace}/{plural}/{name}"
        if expect_response:
            return self._questions.submit(lambda: self._values.read(self._deliver(path + "/ask", value)))
        self._deliver(path + "/send", value)
        return None

    def _deliver(self, path: str, value: Any) -> Any:
        """Delivers a message, and retries while the worker starts."""
        end = time.monotonic() + TIMEOUT
        while True:
            left = max(0.0, end - time.monotonic())
            try:
                millis = int(left * 1000)
                return self._client.request("POST", path, value, timeout=left + 10, withinMilliseconds=millis)
            except ApiError as error:
                if error.reason == "Deadline":
                    raise TimeoutError(str(error)) from error
                if error.code == 404 or error.reason not in STARTING or left <= RETRY_INTERVAL:
                    raise
            time.sleep(RETRY_INTERVAL)
