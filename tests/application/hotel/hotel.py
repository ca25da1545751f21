"""The back office of a hotel. Each part has a bug, and a subclass without it."""

import base64
import json
import os
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from typing import Any, TypeVar

Result = TypeVar("Result")
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
ERRORS = (OSError, ValueError, LookupError)


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


def send(path: str, body: dict[str, Any], timeout: float | None = 3) -> Any:
    endpoint = os.environ["ETCDCTL_ENDPOINTS"].split(",")[0]
    try:
        return OPENER.open(f"http://{endpoint}/v3/{path}", json.dumps(body).encode(), timeout)
    except urllib.error.HTTPError as error:
        raise OSError(json.load(error)["message"]) from None


def call(path: str, **body: Any) -> Any:
    return json.load(send(path, body))


def retry(action: Callable[[], Result], seconds: float = 8) -> Result:
    deadline = time.monotonic() + seconds
    while True:
        try:
            return action()
        except ERRORS:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def put(key: str, value: str) -> None:
    retry(lambda: call("kv/put", key=encode(key), value=encode(value)))


def get(key: str) -> str | None:
    found = retry(lambda: call("kv/range", key=encode(key)))
    return decode(found["kvs"][0]["value"]) if "kvs" in found else None


def clear() -> None:
    retry(lambda: call("kv/deleterange", key=encode("\0"), range_end=encode("\0")))


class Bookings:
    """A retry takes its own booking for that of another guest."""

    def book(self, room: str, guest: str) -> bool:
        key = encode(f"bookings/{room}")
        is_free = {"key": key, "target": "CREATE", "create_revision": 0}
        write = {"request_put": {"key": key, "value": encode(guest)}}
        return "succeeded" in retry(lambda: call("kv/txn", compare=[is_free], success=[write]))


class CorrectBookings(Bookings):
    def book(self, room: str, guest: str) -> bool:
        return super().book(room, guest) or get(f"bookings/{room}") == guest


class Desk:
    """Tells others whom it serves. It keeps using a lease that has ended."""

    def __init__(self) -> None:
        self.lease = self.grant()
        threading.Thread(target=self.renew, daemon=True).start()

    def grant(self) -> str:
        return str(retry(lambda: call("lease/grant", TTL=15))["ID"])

    def renew(self) -> None:
        while True:
            retry(lambda: call("lease/keepalive", ID=self.lease))
            time.sleep(5)

    def announce(self, guest: str) -> None:
        call("kv/put", key=encode("desks/front"), value=encode(guest), lease=self.lease)

    def serve(self, guest: str) -> None:
        retry(lambda: self.announce(guest))


class CorrectDesk(Desk):
    def announce(self, guest: str) -> None:
        try:
            super().announce(guest)
        except OSError as error:
            if "lease not found" in str(error):
                self.lease = self.grant()
            raise


class Rates:
    """Caches the rates. After a broken watch, it misses the changes that it has not received."""

    RANGE = (("key", encode("rates/")), ("range_end", encode("rates0")))

    def __init__(self) -> None:
        self.known: dict[str, str] = {}
        self.start = retry(self.load)
        threading.Thread(target=retry, args=(self.follow, 3600), daemon=True).start()

    def load(self) -> int:
        found = call("kv/range", **dict(self.RANGE))
        self.known = {decode(rate["key"]): decode(rate["value"]) for rate in found.get("kvs", [])}
        return int(found["header"]["revision"]) + 1

    def next_start(self) -> int:
        start = self.start
        self.start = 0
        return start

    def follow(self) -> None:
        request = dict(self.RANGE, start_revision=self.next_start())
        for line in send("watch", {"create_request": request}, timeout=None):
            result = json.loads(line)["result"]
            if result.get("canceled"):
                break
            for event in result.get("events", []):
                self.known[decode(event["kv"]["key"])] = decode(event["kv"].get("value", ""))
        raise OSError("the watch has ended")


class CorrectRates(Rates):
    def next_start(self) -> int:
        return self.load()
