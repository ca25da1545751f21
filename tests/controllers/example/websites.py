"""An operator that gives each website a secret. It has a bug: it trusts its cache."""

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
    if (namespace, name) not in secrets:
        metadata = {"generateName": f"{name}-", "labels": {"website": name}}
        api.create_namespaced_secret(namespace, {"metadata": metadata})
    patch.status["observedGeneration"] = meta["generation"]
