"""Writes rustdoc's types, bounds and generics as Rust that compiles outside the workspace."""

import re
from dataclasses import dataclass, field, replace

from library import Crate, Item, Json, Library

# Stands for a type that appears in a signature but has no public path.
UNNAMEABLE = "¿"

# Rustdoc gives the module that defines an item of another crate, which is often private.
PUBLIC_PATHS = [
    (r"^(core|alloc)::", "std::"),
    (r"^serde_core::", "serde::"),
    (r"^clap_builder::.*::", "clap::"),
    (r"^tracing_core::.*::", "tracing::"),
    (r"^futures_\w+::", "futures::"),
    (r"^archery::.*::ArcK$", "imbl::shared_ptr::DefaultSharedPtr"),
    (r"^tokio::task::task_local::", "tokio::task::futures::"),
    (r"::(bounded|box_body|env|full|notify|wire_type)::", "::"),
    (r"^rustls_pki_types::(.*::)?", "rustls::pki_types::"),
    (r"^(std::(collections|future|io|iter|net|ops|slice|str))::.*::", r"\1::"),
    (r"^(hyper::body|toml::ser|tokio::(io|net|time))::.*::", r"\1::"),
    (r"^(bytes|http|prometheus|rcgen|serde_json)::.*::", r"\1::"),
    (r"^(imbl|prost|tonic)::(?!body|encoding|shared_ptr).*::", r"\1::"),
]


@dataclass(frozen=True)
class Scope:
    """The generic parameters and the substitutions that apply to one check."""

    library: Library
    # Types that users can name only through an alias that fixes their consensus core.
    aliases: dict[Item, Item]
    crate: Crate
    names: dict[str, str] = field(default_factory=dict)
    parameters: tuple[str, ...] = ()
    predicates: tuple[str, ...] = ()

    def substitute(self, names: dict[str, str]) -> "Scope":
        return replace(self, names=self.names | names)

    def declare(self, parameters: list[str], predicates: list[str]) -> "Scope":
        lifetimes_first = sorted([*self.parameters, *parameters], key=lambda it: it[0] != "'")
        return replace(
            self, parameters=tuple(lifetimes_first), predicates=(*self.predicates, *predicates)
        )

    def enter(self, generics: Json) -> "Scope":
        parameters, predicates = [], []
        for parameter in explicit(generics):
            name, (kind, detail) = parameter["name"], variant(parameter["kind"])
            if name in self.names:
                continue
            if kind == "const":
                parameters.append(f"const {name}: {self.type(detail['type'])}")
                continue
            parameters.append(name)
            bounds = detail["outlives"] if kind == "lifetime" else map(self.bound, detail["bounds"])
            predicates += [f"{name}: {bound}" for bound in bounds]
        for kind, it in map(variant, generics["where_predicates"]):
            if kind == "lifetime_predicate":
                predicates += [f"{it['lifetime']}: {bound}" for bound in it["outlives"]]
            else:
                subject = binder(it) + self.type(it["type"])
                predicates += [f"{subject}: {self.bound(bound)}" for bound in it["bounds"]]
        return self.declare(parameters, predicates)

    @property
    def generics(self) -> str:
        return angled(list(self.parameters))

    @property
    def where(self) -> str:
        return f" where {', '.join(self.predicates)}" if self.predicates else ""

    def lifetime(self, name: str | None) -> str:
        return self.names.get(name or "'_", name or "'_")

    def type(self, node: Json) -> str:
        if node is None:
            return "()"
        kind, it = variant(node)
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic" | "primitive":
                return "!" if it == "never" else str(self.names.get(it, it))
            case "tuple":
                return f"({', '.join(map(self.type, it))}{',' * (len(it) == 1)})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                target = self.type(it["type"])
                target = f"({target})" if target.startswith(("dyn ", "impl ")) else target
                lifetime = f"{self.lifetime(it['lifetime'])} ".replace("'_ ", "")
                return f"&{lifetime}{'mut ' * it['is_mutable']}{target}"
            case "impl_trait":
                return "impl " + " + ".join(map(self.bound, it))
            case "dyn_trait":
                bounds = [binder(bound) + self.path(bound["trait"]) for bound in it["traits"]]
                bounds += [self.lifetime(it["lifetime"])] if it["lifetime"] else []
                return "dyn " + " + ".join(bounds)
            case "function_pointer":
                inputs = [node for _, node in it["sig"]["inputs"]]
                return f"{binder(it)}fn{self.call(inputs, it['sig']['output'])}"
            case "qualified_path":
                name = it["name"] + angled(self.arguments(it["args"]))
                subject, trait = self.type(it["self_type"]), self.path(it["trait"])
                # Rustdoc omits the trait's arguments if the source has the short form.
                if not it["trait"]["path"] and subject in self.parameters:
                    return f"{subject}::{name}"
                return f"<{subject} as {trait}>::{name}"
        raise NotImplementedError(kind)

    def call(self, inputs: Json, output: Json) -> str:
        # Lifetimes that are elided here are independent of those outside.
        inner = self.substitute({"'_": "'_"})
        return f"({', '.join(map(inner.type, inputs))}) -> {inner.type(output)}"

    def bound(self, node: Json) -> str:
        kind, it = variant(node)
        if kind == "outlives":
            return self.lifetime(it)
        if kind == "use":
            captured = [name for _, name in map(variant, it)]
            kept = [self.lifetime(name) for name in captured if name[0] == "'"]
            kept += [name for name in self.parameters if name[0] != "'"]
            return f"use<{', '.join(kept)}>"
        return binder(it) + ("?" if it["modifier"] == "maybe" else "") + self.path(it["trait"])

    def arguments(self, node: Json) -> list[str]:
        if node is None:
            return []
        written = []
        for kind, it in map(variant, node["angle_bracketed"]["args"]):
            if kind == "const":
                written.append(it["expr"])
            else:
                written.append(self.lifetime(it) if kind == "lifetime" else self.type(it))
        for constraint in node["angle_bracketed"]["constraints"]:
            kind, it = variant(constraint["binding"])
            if kind == "equality":
                written.append(f"{constraint['name']} = {self.type(it['type'])}")
            else:
                written.append(f"{constraint['name']}: {' + '.join(map(self.bound, it))}")
        return written

    def path(self, node: Json, constraints: tuple[str, ...] = ()) -> str:
        if node["args"] and (call := node["args"].get("parenthesized")):
            return self.foreign(node) + self.call(call["inputs"], call["output"])
        arguments = [*self.arguments(node["args"]), *constraints]
        item = self.library.resolve(self.crate, node["id"])
        return self.own(item, arguments) if item else self.foreign(node) + angled(arguments)

    def foreign(self, node: Json) -> str:
        path = "::".join(self.crate.paths[str(node["id"])]["path"])
        for pattern, public in PUBLIC_PATHS:
            path = re.sub(pattern, public, path)
        return path

    def own(self, item: Item, arguments: list[str]) -> str:
        if item in self.library.paths:
            return self.library.paths[item][0] + angled(arguments)
        if item.kind == "type_alias":
            names = dict(zip(names_of(item.inner["generics"]), arguments, strict=False))
            return replace(self, crate=item.crate, names=names).type(item.inner["type"])
        fixed = self.fixed_arguments(item)
        if fixed and all(arguments[at : at + 1] in ([it], []) for at, it in fixed.items()):
            free = [it for at, it in enumerate(arguments) if at not in fixed]
            return self.own(self.aliases[item], free)
        return UNNAMEABLE

    def fixed_arguments(self, item: Item) -> dict[int, str]:
        """Returns the arguments that a type's alias fixes, by their position."""
        if not (alias := self.aliases.get(item)):
            return {}
        scope = replace(self, crate=alias.crate, names={})
        arguments = scope.arguments(alias.inner["type"]["resolved_path"]["args"])
        free = names_of(alias.inner["generics"])
        return {at: it for at, it in enumerate(arguments) if it not in free}


def variant(node: Json) -> tuple[str, Json]:
    """Splits a serialised Rust enum into the name of its variant and its content."""
    return (node, None) if isinstance(node, str) else next(iter(node.items()))


def explicit(generics: Json) -> list[Json]:
    """Returns the parameters, without those that stand for an `impl Trait` argument."""
    return [it for it in generics["params"] if not it["kind"].get("type", {}).get("is_synthetic")]


def names_of(generics: Json) -> list[str]:
    return [it["name"] for it in explicit(generics)]


def angled(arguments: list[str]) -> str:
    return f"<{', '.join(arguments)}>" if arguments else ""


def binder(node: Json) -> str:
    names = [it["name"] for it in node["generic_params"]]
    return f"for{angled(names)} " if names else ""
