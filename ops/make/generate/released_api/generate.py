"""Prints Rust code that compiles only while the library keeps the interface of a release.

Usage: generate.py DIRECTORY, where DIRECTORY has rustdoc's JSON of each crate of that release.
"""

import re
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from library import Item, Json, Library
from syntax import UNNAMEABLE, Scope, angled, names_of, variant

Checks = Iterator[str]

AUTO_TRAITS = {"Send", "Sync", "Unpin"}
UNSTABLE_TRAITS = {"StructuralPartialEq", "TrivialClone"}
# Users may also depend on these members directly.
STANDALONE_CRATES = ["kvraft_checker", "kvraft_consensus"]
# Names that exist only with a feature.
FEATURES = {"otel": ["trace::export", "node::request_tracing", "node::paths"]}
FEATURE_ARMS = {
    "kvraft::node::NodeError": [
        '#[cfg(feature = "museum")] kvraft::node::NodeError::Museum(_) => {}'
    ]
}


def check(scope: Scope, inputs: list[str], output: str, body: str, qualifier: str = "") -> str:
    result = "" if output == "()" else f" -> {output}"
    head = f"{qualifier}fn f{scope.generics}({', '.join(inputs)}){result}{scope.where}"
    return f"{head} {{ {body.replace(UNNAMEABLE, '_')} }}"


def signature(scope: Scope, item: Item) -> tuple[Scope, list[str], str]:
    """Returns the scope, inputs and output of a function, with the lifetime of `&self` named."""
    scope, sig = scope.enter(item.inner["generics"]), item.inner["sig"]
    inputs = [scope.type(node) for _, node in sig["inputs"]]
    output = scope.type(sig["output"])
    if inputs and sig["inputs"][0][0] == "self" and "&" in inputs[0]:
        borrowing = scope.substitute({"'_": "'this"})
        if (named := borrowing.type(sig["output"])) != output:
            inputs[0], output = borrowing.type(sig["inputs"][0][1]), named
            scope = scope.declare(["'this"], [])
    return scope, inputs, output


def inferred(parameter: str) -> str:
    """Returns an argument for a parameter whose type a user cannot name."""
    closure = re.match(r"impl std::ops::Fn\w*(\(.*?\))", parameter)
    return f"any::<fn{closure[1]} -> _>()" if closure else "any()"


def call(scope: Scope, item: Item, path: str) -> str:
    """Calls a function from another one with the released signature."""
    scope, types, output = signature(scope, item)
    header = item.inner["header"]
    inputs = [f"a{at}: {it}" for at, it in enumerate(types) if UNNAMEABLE not in it]
    arguments = [inferred(it) if UNNAMEABLE in it else f"a{at}" for at, it in enumerate(types)]
    generics = angled([it for it in names_of(item.inner["generics"]) if it[0] != "'"])
    body = f"{path}{generics and '::'}{generics}({', '.join(arguments)})"
    body += ".await" * header["is_async"]
    if UNNAMEABLE in output:
        body, output = f"let _: {'_' if 'impl ' in output else output} = {body};", "()"
    elif output.startswith("&"):
        # Inside a tuple, a reference is not coerced to another type.
        body, output = f"let result = ({body},); result", f"({output},)"
    qualifiers = "".join(f"{it} " for it in ("const", "async", "unsafe") if header[f"is_{it}"])
    return check(scope, inputs, output, body, qualifiers)


def value(scope: Scope, item: Item, path: str) -> Checks:
    if item.kind == "function":
        yield call(scope, item, path)
    elif item.kind in {"constant", "assoc_const", "static"}:
        place = path if item.kind == "static" else f"const {{ {path} }}"
        yield check(scope, [], "()", f"type_of(&{place}).is::<{scope.type(item.inner['type'])}>();")


def fields(item: Item) -> list[Item]:
    kind, it = variant(item.inner["kind"])
    return item.children(it if kind == "tuple" else it["fields"] if it else [])


def destructure(scope: Scope, item: Item, path: str) -> str:
    """Returns a match arm that checks the type of each field, and builds a complete literal."""
    visible = [it for it in fields(item) if it.is_public or item.kind == "variant"]
    is_complete = item.is_exhaustive and visible == fields(item)
    names = [f"a{at}" for at in range(len(visible))]
    pairs = list(zip(visible, names, strict=True))
    body = "".join(f"type_of({name}).is::<{scope.type(it.inner)}>(); " for it, name in pairs)
    bindings = [f"{it.name}: {name}" for it, name in pairs] + [".."] * (not is_complete)
    kind, content = variant(item.inner["kind"])
    if is_complete and content is None:
        return f"{path} => {{}}"
    if is_complete and kind == "tuple":
        body += f"*a = {path}({', '.join('any()' for _ in visible)}); "
    elif is_complete:
        body += f"*a = {path} {{ {', '.join(f'{it.name}: any()' for it in visible)} }}; "
    return f"{path} {{ {', '.join(bindings)} }} => {{ {body}}}"


def data_type(outer: Scope, item: Item) -> Checks:
    names, fixed = names_of(item.inner["generics"]), outer.fixed_arguments(item)
    scope = outer.substitute({names[at]: it for at, it in fixed.items()})
    scope = scope.enter(item.inner["generics"])
    own = scope.own(item, [scope.names.get(it, it) for it in names])
    scope, path = scope.substitute({"Self": own}), own.split("<")[0]
    if item.kind == "struct":
        arms = [destructure(scope, item, path)]
    else:
        variants = item.children(item.inner["variants"])
        arms = [destructure(scope, it, f"{path}::{it.name}") for it in variants]
        arms += FEATURE_ARMS.get(path, [])
        arms += ["_ => {}"] * (not item.is_exhaustive)
    yield check(scope, [f"a: &mut {own}"], "()", f"match &*a {{ {' '.join(arms)} }}")
    yield from implementations(outer, scope, item)


def implementations(outer: Scope, own_scope: Scope, item: Item) -> Checks:
    traits: dict[str, list[str]] = defaultdict(list)
    for block in item.children(item.inner["impls"]):
        it, trait = block.inner, block.inner["trait"]
        name = trait and trait["path"].split("::")[-1]
        if it["blanket_impl"] or it["is_negative"] or name in UNSTABLE_TRAITS:
            continue
        scope = implementation_scope(outer, item, it)
        if it["is_synthetic"]:
            if name not in AUTO_TRAITS or outer.fixed_arguments(item) and scope.predicates:
                continue
            scope = scope.declare([], list(own_scope.predicates))
        own, members = scope.names["Self"], block.children(it["items"])
        if trait:
            types = [member for member in members if member.kind == "assoc_type"]
            types = [member for member in types if not member.inner["generics"]["params"]]
            equal = [f"{member.name} = {scope.type(member.inner['type'])}" for member in types]
            equal = [text for text in equal if UNNAMEABLE not in text]
            bound = scope.substitute({"'_": "'any"}).path(trait, tuple(equal))
            bound = f"for<'any> {bound}" if "'any" in bound else bound
            if UNNAMEABLE not in bound + own:
                traits[check(scope, [f"a: {own}"], "impl BOUNDS", "a")].append(bound)
        else:
            for member in members:
                if member.is_public and not member.is_hidden:
                    yield from value(scope, member, f"<{own}>::{member.name}")
    for template, bounds in traits.items():
        yield template.replace("BOUNDS", " + ".join(sorted(bounds)))


def implementation_scope(scope: Scope, item: Item, block: Json) -> Scope:
    if (fixed := scope.fixed_arguments(item)) and "resolved_path" in block["for"]:
        arguments = scope.arguments(block["for"]["resolved_path"]["args"])
        scope = scope.substitute({it: fixed[at] for at, it in enumerate(arguments) if at in fixed})
    own = scope.substitute({"'_": "'own"}).type(block["for"])
    scope = scope.declare(["'own"] * ("'own" in own), [])
    return scope.substitute({"Self": own}).enter(block["generics"])


def trait(outer: Scope, item: Item) -> Checks:
    """Uses each member of a trait, and implements it with only the required ones."""
    own = outer.own(item, names_of(item.inner["generics"]))
    members = item.children(item.inner["items"])
    user = outer.substitute({"Self": "This"}).enter(item.inner["generics"])
    user = user.declare(["This"], [f"This: {own}"])
    for member in members:
        if not member.is_hidden:
            yield from value(user, member, f"<This as {own}>::{member.name}")
    scope = outer.enter(item.inner["generics"])
    if item.inner["is_dyn_compatible"] and all(it.kind == "function" for it in members):
        yield check(scope, [f"_: &dyn {own}"], "()", "")
    # The parameter defers the check of supertraits, which this type does not implement.
    scope = scope.declare(["This"], [f"Self: {scope.bound(it)}" for it in item.inner["bounds"]])
    inner, body = replace(scope, parameters=(), predicates=()), []
    for member in members:
        it, name = member.inner, member.name
        if member.kind == "assoc_type":
            scope = scope.declare([name], [f"{name}: {scope.bound(b)}" for b in it["bounds"]])
            body.append(f"type {name} = {name};")
        elif member.kind == "assoc_const" and it["value"] is None:
            body.append(f"const {name}: {scope.type(it['type'])} = any();")
        elif member.kind == "function" and not it["has_body"]:
            body.append(required_method(inner, member))
    types = ", ".join(it for it in scope.parameters if it[0] != "'")
    head = f"impl{scope.generics} {own} for Own<({types},)>{scope.where}"
    yield f"struct Own<T>(T); {head} {{ {' '.join(body)} }}"


def required_method(scope: Scope, item: Item) -> str:
    scope, sig = scope.enter(item.inner["generics"]), item.inner["sig"]
    inputs = [f"{name if name == 'self' else '_'}: {scope.type(it)}" for name, it in sig["inputs"]]
    output = scope.type(sig["output"])
    body = "any()"
    if output.startswith("impl "):
        body = "std::future::pending()" if "::Future<" in output else "std::iter::empty()"
    written = check(scope, inputs, output, body, "async " * item.inner["header"]["is_async"])
    return written.replace("fn f", f"fn {item.name}", 1)


def other_names(scope: Scope, item: Item, paths: list[str]) -> Checks:
    """Checks that all paths of a type name the same type."""
    scope, names = scope.enter(item.inner["generics"]), angled(names_of(item.inner["generics"]))
    own = paths[0] + names
    if item.kind == "type_alias":
        if names:
            return  # An alias does not repeat the bounds that its target needs.
        own = scope.type(item.inner["type"])
    for path in paths:
        if path + names != own:
            yield check(scope, [f"a: &{path}{names}"], "()", f"type_of(a).is::<{own}>();")


def checks(library: Library) -> Checks:
    aliases: dict[Item, Item] = {}
    for item in library.paths:
        if item.kind == "type_alias" and (node := item.inner["type"].get("resolved_path")):
            target = library.resolve(item.crate, node["id"])
            if target and target not in library.paths:
                aliases.setdefault(target, item)
    for item in [*library.paths, *aliases]:
        scope, paths = Scope(library, aliases, item.crate), library.paths.get(item, [])
        for path in paths:
            yield from list(value(scope, item, path)) or [f"use {path};"]
        if item.kind in {"struct", "enum", "type_alias"} and paths:
            yield from other_names(scope, item, paths)
        if item.kind in {"struct", "enum"}:
            yield from data_type(scope, item)
        elif item.kind == "trait":
            yield from trait(scope, item)
    for name in STANDALONE_CRATES:
        if crate := library.crates.get(name):
            yield from (f"use {path};" for path, _ in library.walk(name, crate.root))


def main() -> None:
    print("// @generated by released-api.sh. Do not edit: a line that fails marks a break.")
    for line in dict.fromkeys(checks(Library(Path(sys.argv[1])))):
        if UNNAMEABLE in line:
            print(f"skipped, because a user cannot write it: {line}", file=sys.stderr)
            continue
        for feature, names in FEATURES.items():
            if any(name in line for name in names):
                print(f'#[cfg(feature = "{feature}")]', end=" ")
        print(f"const _: () = {{ {line} }};")


if __name__ == "__main__":
    main()
