"""Small example workers."""

import queue
import random
import time


def _requests(item):
    """Returns a message and the future for its response, or None if no response is expected."""
    if isinstance(item, tuple) and len(item) == 2:
        return item
    return item, None


def echo_worker(input_queue, api_client, prefix="ECHO"):
    """Returns ``PREFIX: VALUE``."""
    print(f"[echo] started with the prefix {prefix!r}")
    while (item := input_queue.get()) is not None:
        value, future = _requests(item)
        answer = f"{prefix}: {value}"
        print(f"[echo] {answer}")
        if future:
            future.set_result(answer)
    print("[echo] stopped")


def processor_worker(input_queue, api_client, operation="uppercase", forward_to=None):
    """Converts strings, returns them, and forwards them to a container or a service."""
    change = {"uppercase": str.upper, "lowercase": str.lower, "reverse": lambda text: text[::-1]}.get(operation, str)
    print(f"[processor] started with the operation {operation}")
    while (item := input_queue.get()) is not None:
        value, future = _requests(item)
        result = change(str(value))
        print(f"[processor] {value} -> {result}")
        if future:
            future.set_result(result)
        if forward_to:
            try:
                _forward(api_client, forward_to, result)
            except Exception as error:
                print(f"[processor] {result!r} is lost: {error}")
    print("[processor] stopped")


def _forward(api_client, name, value):
    try:
        api_client.send_to_container(name, value)
    except ValueError:
        api_client.send_to_service(name, value)


def aggregator_worker(input_queue, api_client, window_size=5):
    """Collects messages and reports each full window, also as the response to its requests."""
    print(f"[aggregator] started with windows of {window_size}")
    window, futures = [], []
    while (item := input_queue.get()) is not None:
        value, future = _requests(item)
        print(f"[aggregator] received {value}")
        window.append(value)
        if future:
            futures.append(future)
        if len(window) >= window_size:
            report = {"count": len(window), "messages": window, "sample": window[0]}
            print(f"[aggregator] report: {report}")
            for future in futures:
                future.set_result(report)
            window, futures = [], []
    for future in futures:
        future.set_result(None)
    print("[aggregator] stopped")


#: Timeout for the start of a target, in seconds.
TARGET_TIMEOUT = 30


def generator_worker(input_queue, api_client, target, interval=2, count=10):
    """Sends ``message-I-NNNN`` to a service or a container."""
    print(f"[generator] started: {count} messages to {target}")
    latest = time.monotonic() + TARGET_TIMEOUT
    for number in range(count):
        message = f"message-{number}-{random.randint(1000, 9999)}"
        while True:
            try:
                _generate(api_client, target, message)
                print(f"[generator] sent {message} to {target}")
            except Exception as error:
                # All workers of a file start at the same time.
                if time.monotonic() < latest:
                    time.sleep(0.2)
                    continue
                print(f"[generator] {message} is lost: {error}")
            break
        latest = 0
        if _is_stopped_within(input_queue, interval):
            break
    print("[generator] stopped")


def _is_stopped_within(input_queue, seconds):
    """Sleeps, unless the worker must stop."""
    end = time.monotonic() + seconds
    while (left := end - time.monotonic()) > 0:
        try:
            if input_queue.get(timeout=left) is None:
                return True
        except queue.Empty:
            pass
    return False


def _generate(api_client, target, message):
    try:
        api_client.send_to_service(target, message)
    except ValueError:
        api_client.send_to_container(target, message)


def calculator_worker(input_queue, api_client):
    """Returns the sum, product or average for ``{operation, operands}``; None for other operations."""
    print("[calculator] started")
    while (item := input_queue.get()) is not None:
        request, future = _requests(item)
        if future is None:
            continue
        try:
            result = _calculate(request["operation"], request["operands"])
        except Exception as error:
            print(f"[calculator] {request!r} cannot be calculated: {error}")
            future.set_exception(error)
            continue
        print(f"[calculator] {request['operation']} of {request['operands']} = {result}")
        future.set_result(result)
    print("[calculator] stopped")


def _calculate(operation, operands):
    if operation == "sum":
        return sum(operands)
    if operation == "product":
        product = 1
        for operand in operands:
            product *= operand
        return product
    if operation == "average":
        return sum(operands) / len(operands) if operands else 0
    return None
