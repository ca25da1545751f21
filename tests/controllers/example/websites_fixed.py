"""The corrected operator. The secret has a fixed name, so the API server refuses a second one."""

from http import HTTPStatus

import kopf
from kubernetes import client, config

config.load_kube_config()
api = client.CoreV1Api()


@kopf.index("secrets", labels={"website": kopf.PRESENT})
def secrets(namespace, name, labels, **_):
    return {(namespace, labels["website"]): name}


@kopf.on.create("websites", backoff=0.5)
@kopf.on.update("websites", backoff=0.5)
def reconcile(namespace, name, meta, patch, secrets, **_):
    metadata = {"name": name, "labels": {"website": name}}
    try:
        if (namespace, name) not in secrets:
            api.create_namespaced_secret(namespace, {"metadata": metadata})
    except client.ApiException as error:
        if error.status != HTTPStatus.CONFLICT:
            raise
    patch.status["observedGeneration"] = meta["generation"]
