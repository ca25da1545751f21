"""Plain requests to the API server, in each version of HTTP and each encoding."""

import json
import ssl
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

JSON = "application/json"
PROTOBUF = "application/vnd.kubernetes.protobuf"

MAPS = "/api/v1/namespaces/default/configmaps"
PREFIX = "configmaps/default/"


@dataclass(frozen=True)
class Dialect:
    version: str
    encoding: str

    def __str__(self) -> str:
        return f"{self.version}-{'json' if self.encoding == JSON else 'protobuf'}"


DIALECTS = [Dialect(version, it) for version in ["HTTP/1.1", "HTTP/2"] for it in [JSON, PROTOBUF]]


def new_name() -> str:
    return f"map-{uuid.uuid4()}"


class Api:
    """A client with a kubeconfig. With `server`, it goes to another address."""

    def __init__(self, kubeconfig: str, dialect: Dialect = DIALECTS[0], server: str = "") -> None:
        config = json.loads(Path(kubeconfig).read_text())
        self.dialect = dialect
        self.server: str = server or config["clusters"][0]["cluster"]["server"]
        self.token: str = config["users"][0]["user"]["token"]
        self.authority = Path(kubeconfig).with_name("ca.crt")
        self.http = httpx.Client(
            base_url=self.server,
            headers={"Authorization": f"Bearer {self.token}", "Accept": dialect.encoding},
            verify=ssl.create_default_context(cafile=self.authority),
            http2=dialect.version == "HTTP/2",
            timeout=30,
            trust_env=False,
        )

    def create(self, name: str, query: str = "", **data: str) -> httpx.Response:
        return self.http.post(MAPS + query, json={"metadata": {"name": name}, "data": data})

    def exists(self, name: str) -> bool:
        return self.http.get(f"{MAPS}/{name}").status_code == 200

    def revision(self) -> int:
        listed = self.http.get(f"{MAPS}?limit=1", headers={"Accept": JSON}).json()
        return int(listed["metadata"]["resourceVersion"])

    def resume(self, revision: int) -> httpx.Response:
        """Returns a whole watch, which lasts a second at most."""
        return self.http.get(f"{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={revision}")

    @contextmanager
    def watch(self, query: str = "", **options: Any) -> Iterator[Iterator[bytes]]:
        """Yields the events, by default those from now on."""
        url = f"{MAPS}?watch=1&{query or f'resourceVersion={self.revision()}'}"
        with self.http.stream("GET", url, **options) as response:
            assert (response.status_code, response.http_version) == (200, self.dialect.version)
            yield self._split(response.iter_bytes())

    def _split(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        buffer = b""
        for chunk in chunks:
            buffer += chunk
            while 0 < (length := self._first_length(buffer)) <= len(buffer):
                yield buffer[:length]
                buffer = buffer[length:]

    def _first_length(self, buffer: bytes) -> int:
        if self.dialect.encoding == JSON:
            return buffer.find(b"\n") + 1
        return 4 + int.from_bytes(buffer[:4])
