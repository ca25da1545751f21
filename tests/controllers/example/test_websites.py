"""An ordinary test of the operator. It knows nothing about faults."""

from kubectl import apply, eventually, objects


def is_reconciled():
    [website] = objects("websites")
    observed = website.get("status", {}).get("observedGeneration")
    return observed == website["metadata"]["generation"]


def create_and_update():
    for image in ["nginx:1", "nginx:2"]:
        apply("example.com/v1", "Website", "web", spec={"image": image})
        eventually(is_reconciled)


def test_a_website_has_one_secret():
    create_and_update()
    assert len(objects("secrets")) == 1
