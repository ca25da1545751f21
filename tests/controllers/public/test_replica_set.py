"""A ReplicaSet reaches its number of pods, and replaces a deleted one."""

from kubectl import apply, eventually, kubectl, objects


def scale(replicas):
    labels = {"app": "web"}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": pod}
    apply("apps/v1", "ReplicaSet", "web", spec=spec)


def pods():
    # Only a garbage collector removes a pod whose deletion has failed half-way.
    return [pod for pod in objects("pods") if "deletionTimestamp" not in pod["metadata"]]


def has_pods(count):
    [replica_set] = objects("replicasets")
    return len(pods()) == replica_set["status"]["replicas"] == count


def test_the_number_of_pods_converges():
    scale(2)
    eventually(lambda: has_pods(2))
    kubectl("delete", "pod", pods()[0]["metadata"]["name"], "--wait=false")
    eventually(lambda: has_pods(2))
    scale(1)
    eventually(lambda: has_pods(1))
