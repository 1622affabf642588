"""An operator that writes the message of each Greeting to a ConfigMap."""

import kopf
from kubernetes import client


@kopf.on.create("example.com", "v1", "greetings")
@kopf.on.update("example.com", "v1", "greetings")
def greet(spec, name, namespace, patch, **_):
    message = f"{spec['salutation']}, {spec['name']}!"
    config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"message": message}}
    kopf.adopt(config_map)
    client.CoreV1Api().patch_namespaced_config_map(
        name, namespace, config_map, field_manager="greeter", _content_type="application/apply-patch+yaml"
    )
    patch.status["message"] = message
