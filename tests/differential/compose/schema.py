"""Checks that the cases use every key of the specification's schema, which Compose has built in."""

import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import yaml

from .case import Case
from .programs import Json

# A key's path, the type of its value, with `*` for a name that the user chooses.
Form = tuple[str, str]
# Their contents do not matter, because the whole key has no effect. Hooks and builds are covered in their usual
# forms only.
OPAQUE = ("build", "credential_spec", "develop", "models", "post_start", "pre_start", "pre_stop", "provider")


def read(compose: Path) -> Json:
    program = compose.read_bytes()
    start = program.rindex(b"{", 0, program.index(b'"$id": "compose_spec.json"'))
    schema: Json = json.JSONDecoder().raw_decode(program[start : start + (1 << 20)].decode(errors="replace"))[0]
    return schema


def coverage(schema: Json, cases: Iterable[Case]) -> tuple[set[Form], set[Form]]:
    """Returns all forms of all keys, and those that no case uses."""
    forms = set(declared(schema, schema, ""))
    paths = {path for path, _ in forms}
    texts = {text for case in cases for name, text in case.files.items() if name.endswith(".yml")}
    used: set[Form] = set()
    for text in texts:
        try:
            used.update(form for document in yaml.safe_load_all(text) for form in written(document, "", paths))
        except yaml.YAMLError:
            # Files with merge tags or deliberate mistakes do not count.
            continue
    return forms, forms - used


def declared(root: Json, schema: Json, path: str) -> Iterator[Form]:
    if "$ref" in schema:
        _, section, name = schema["$ref"].split("/")
        yield from declared(root, root[section][name], path)
    for alternative in schema.get("oneOf", []):
        yield from declared(root, alternative, path)
    types = schema.get("type", [])
    for kind in [types] if isinstance(types, str) else types:
        yield path, "number" if kind == "integer" else kind
    if path.endswith(OPAQUE):
        return
    for key, inner in schema.get("properties", {}).items():
        yield from declared(root, inner, f"{path}.{key}")
    for pattern, inner in schema.get("patternProperties", {}).items():
        if pattern != "^x-":
            yield from declared(root, inner, f"{path}.*")
    if "items" in schema:
        yield from declared(root, schema["items"], f"{path}[]")


def written(value: Any, path: str, paths: set[str]) -> Iterator[Form]:
    if path not in paths:
        return
    types = {dict: "object", list: "array", bool: "boolean", int: "number", float: "number", type(None): "null"}
    yield path, types.get(type(value), "string")
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from written(inner, f"{path}.{key}" if f"{path}.{key}" in paths else f"{path}.*", paths)
    elif isinstance(value, list):
        for inner in value:
            yield from written(inner, f"{path}[]", paths)
