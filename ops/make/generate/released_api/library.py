"""The items that a user of the crate `kvraft` can name, read from rustdoc's JSON."""

import json
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = Any

VALUE_KINDS = {"function", "constant", "static"}


class Crate:
    def __init__(self, file: Path) -> None:
        content = json.loads(file.read_text())
        self.index: Json = content["index"]
        self.paths: Json = content["paths"]
        self.root = Item(self, content["root"])


@dataclass(frozen=True)
class Item:
    crate: Crate
    id: int

    @property
    def json(self) -> Json:
        return self.crate.index[str(self.id)]

    @property
    def name(self) -> str:
        name: str = self.json["name"]
        return f"r#{name}" if name in {"type", "match", "ref"} else name

    @property
    def kind(self) -> str:
        return str(next(iter(self.json["inner"])))

    @property
    def inner(self) -> Json:
        return self.json["inner"][self.kind]

    @property
    def is_public(self) -> bool:
        return bool(self.json["visibility"] == "public")

    @property
    def is_hidden(self) -> bool:
        """Hidden items are not offered. Those of releases up to 271d8ce keep their checks."""
        return {"other": "#[doc(hidden)]"} in self.json["attrs"]

    @property
    def is_exhaustive(self) -> bool:
        return "non_exhaustive" not in self.json["attrs"]

    def children(self, ids: list[int]) -> list["Item"]:
        return [Item(self.crate, it) for it in ids]


class Library:
    """All crates of the workspace. Rustdoc does not follow re-exports between them in JSON."""

    def __init__(self, directory: Path) -> None:
        self.crates = {file.stem: Crate(file) for file in sorted(directory.glob("kvraft*.json"))}
        self.definitions = {
            (tuple(entry["path"]), entry["kind"]): Item(crate, int(number))
            for crate in self.crates.values()
            for number, entry in crate.paths.items()
            if entry["crate_id"] == 0
        }
        self.paths: dict[Item, list[str]] = defaultdict(list)
        for path, item in self.walk("kvraft", self.crates["kvraft"].root):
            self.paths[item].append(path)
        for item, paths in self.paths.items():
            paths.sort(key=lambda it: (not it.endswith(f"::{item.name}"), it.count(":"), it))

    def resolve(self, crate: Crate, number: int) -> Item | None:
        """Returns the definition of an id, or None if it is outside the workspace."""
        entry = crate.paths.get(str(number))
        if entry is None or entry["crate_id"] == 0:
            return Item(crate, number)
        if entry["path"][0] not in self.crates:
            return None
        return self.definitions[tuple(entry["path"]), entry["kind"]]

    def exports(self, module: Item) -> dict[tuple[str, bool], Item]:
        """Returns a module's public items, by their name and by whether they are values."""
        named, globbed = {}, {}
        for item in module.children(module.inner["items"]):
            if not item.is_public:
                continue
            name, target = item.name, item
            if item.kind == "use":
                name = item.inner["name"]
                target = self.resolve(item.crate, item.inner["id"]) or item
                if item.inner["is_glob"] and not item.is_hidden:
                    globbed.update(self.exports(target))
                    continue
            if item.is_hidden or target.is_hidden:
                continue
            named[name, target.kind in VALUE_KINDS] = target
        return globbed | named

    def walk(self, path: str, module: Item) -> Iterator[tuple[str, Item]]:
        for (name, _), item in sorted(self.exports(module).items()):
            yield f"{path}::{name}", item
            if item.kind == "module":
                yield from self.walk(f"{path}::{name}", item)
