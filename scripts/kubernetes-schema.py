#!/usr/bin/env python3
"""Generates src/kubernetes/kube-model/schema/table.txt, the schemas of the built-in Kubernetes kinds.

Usage: kubernetes-schema.py KUBECTL KUBE_APISERVER K8S_PB > src/kubernetes/kube-model/schema/table.txt

  KUBECTL         a kubectl whose current context is a real API server. Its OpenAPI documents give
                  the names, types, enumerations and merge rules.
  KUBE_APISERVER  that server's executable for linux/amd64. Go's type information in it shows which
                  zero values survive, which neither OpenAPI nor protobuf does. It is only read.
  K8S_PB          the unpacked crate k8s-pb, which has the protobuf field numbers.

The table has a line for each struct, followed by an indented line for each of its fields:

  NAME [kind=API_VERSION] [atomic]
   NAME NUMBER TYPE [FLAG...]

NUMBER is the protobuf field number, 0 if there is none, or OUTER.INNER for a field of a struct that
is nested in protobuf and flat in JSON. TYPE is a scalar, a struct's name, []TYPE or {}TYPE. A zero
value is omitted unless the field is `optional` (zero differs from absent) or `always` (absent is
zero). The other flags repeat OpenAPI: required, atomic, granular, set, keys=, merge, merge-key=,
retain-keys, enum= and default=.
"""

import json
import re
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

Schema = dict[str, Any]

KINDS = {
    "v1": "ComponentStatus ConfigMap DeleteOptions Endpoints Event LimitRange Namespace Node PersistentVolume "
    "PersistentVolumeClaim Pod PodTemplate ReplicationController ResourceQuota Secret Service ServiceAccount",
    "admissionregistration.k8s.io/v1": "MutatingWebhookConfiguration ValidatingWebhookConfiguration",
    "apiextensions.k8s.io/v1": "CustomResourceDefinition",
    "apiregistration.k8s.io/v1": "APIService",
    "apps/v1": "ControllerRevision DaemonSet Deployment ReplicaSet StatefulSet",
    "authentication.k8s.io/v1": "SelfSubjectReview TokenRequest TokenReview",
    "authorization.k8s.io/v1": "LocalSubjectAccessReview SelfSubjectAccessReview SelfSubjectRulesReview "
    "SubjectAccessReview",
    "autoscaling/v1": "HorizontalPodAutoscaler Scale",
    "autoscaling/v2": "HorizontalPodAutoscaler",
    "batch/v1": "CronJob Job",
    "certificates.k8s.io/v1": "CertificateSigningRequest",
    "coordination.k8s.io/v1": "Lease",
    "discovery.k8s.io/v1": "EndpointSlice",
    "events.k8s.io/v1": "Event",
    "networking.k8s.io/v1": "Ingress IngressClass NetworkPolicy",
    "policy/v1": "Eviction PodDisruptionBudget",
    "rbac.authorization.k8s.io/v1": "ClusterRole ClusterRoleBinding Role RoleBinding",
    "scheduling.k8s.io/v1": "PriorityClass",
    "storage.k8s.io/v1": "StorageClass",
}

# Types that are messages in protobuf and have a JSON form of their own.
SCALARS = {
    "Quantity": "quantity",
    "IntOrString": "int-or-string",
    "Time": "time",
    "MicroTime": "micro-time",
    "FieldsV1": "any",
    "JSON": "any",
    "RawExtension": "any",
    "JSONSchemaPropsOrArray": "schema-or-schemas",
    "JSONSchemaPropsOrBool": "schema-or-bool",
    "JSONSchemaPropsOrStringArray": "schema-or-strings",
}


def metrics_structs() -> dict[str, list[str]]:
    """Returns the kinds of metrics.k8s.io, which the API server itself does not serve."""
    package = "io.k8s.metrics.pkg.apis.metrics.v1beta1"
    usage = " usage 0 {}quantity required"
    common = [
        " apiVersion 0 string",
        " kind 0 string",
        " metadata 0 io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta always",
        " timestamp 0 time required",
        " window 0 string always required",
    ]
    containers = f" containers 0 []{package}.ContainerMetrics required"
    return {
        f"{package}.ContainerMetrics": [" name 0 string always required", usage],
        f"{package}.NodeMetrics kind=metrics.k8s.io/v1beta1": [*common, usage],
        f"{package}.PodMetrics kind=metrics.k8s.io/v1beta1": [*common, containers],
    }


class GoField(NamedTuple):
    is_pointer: bool
    omits_empty: bool
    omits_zero: bool


class GoTypes:
    """The named struct types in a position-independent Go executable."""

    POINTER, STRUCT = 22, 25
    # Offsets into Go's description of a struct type. Its fields follow it directly.
    KIND, NAME, FIELDS_POINTER, FIELD_COUNT, PACKAGE, FIELDS = 23, 40, 56, 64, 80, 96

    def __init__(self, path: Path) -> None:
        self.file = path.read_bytes()
        (table,) = struct.unpack_from("<Q", self.file, 0x28)
        size, count, names_index = struct.unpack_from("<HHH", self.file, 0x3A)
        headers = [struct.unpack_from("<IIQQQQ", self.file, table + size * it) for it in range(count)]
        names = headers[names_index][4]
        self.sections = {
            self.file[names + name : self.file.index(0, names + name)].decode(): (address, offset, length)
            for name, _, _, address, offset, length in headers
        }
        _, offset, length = self.sections[".rela"]
        relocations = struct.iter_unpack("<QQQ", self.file[offset : offset + length])
        self.pointers: dict[int, int] = {at: target for at, _, target in relocations}
        base = self.sections[".data.rel.ro"][0]
        self.structs: dict[str, int] = {}
        for at, target in self.pointers.items():
            start = at - self.FIELDS_POINTER
            if target == start + self.FIELDS and self.kind(start) == self.STRUCT:
                host, _, package = self.name(base + self.number(start + self.PACKAGE, 4))[0].partition("/")
                name = self.name(base + self.number(start + self.NAME, 4))[0].rpartition(".")[2]
                self.structs[".".join([*reversed(host.split(".")), *package.split("/"), name])] = start

    def read(self, address: int, length: int) -> bytes:
        for start, offset, size in self.sections.values():
            if start and start <= address < start + size:
                position = offset + address - start
                return self.file[position : position + length]
        raise ValueError(f"no section has the address {address:#x}")

    def number(self, address: int, length: int) -> int:
        return int.from_bytes(self.read(address, length), "little")

    def kind(self, address: int) -> int:
        return self.number(address + self.KIND, 1) & 0x1F

    def string(self, address: int) -> tuple[str, int]:
        """Returns a string with a length prefix of one or two bytes, and the address after it."""
        low, high = self.read(address, 2)
        length, address = (low, address + 1) if low < 0x80 else (low & 0x7F | high << 7, address + 2)
        return self.read(address, length).decode(), address + length

    def name(self, address: int) -> tuple[str, str]:
        """Returns a name and its struct tag."""
        name, end = self.string(address + 1)
        return name, self.string(end)[0] if self.number(address, 1) & 2 else ""

    def fields(self, start: int) -> dict[str, GoField]:
        """Returns a struct's fields by their JSON names, with those of embedded structs."""
        fields = {}
        for index in range(self.number(start + self.FIELD_COUNT, 8)):
            at = start + self.FIELDS + 24 * index
            go_name, tag = self.name(self.pointers[at])
            field_type = self.pointers[at + 8]
            found = re.search(r'json:"([^"]*)"', tag)
            name, *options = found[1].split(",") if found else [go_name]
            if not name and self.kind(field_type) == self.STRUCT:
                fields.update(self.fields(field_type))
            else:
                is_pointer = self.kind(field_type) == self.POINTER
                fields[name or go_name] = GoField(is_pointer, "omitempty" in options, "omitzero" in options)
        return fields


def folded(name: str) -> str:
    """Returns a name in a form that is the same in JSON and in Rust."""
    return re.sub(r"[^a-z0-9]", "", name.removeprefix("r#").lower())


class Protobuf:
    """The field numbers in the code that prost generated."""

    def __init__(self, crate: Path) -> None:
        self.messages: dict[str, dict[str, tuple[int, str]]] = {}
        for path in (crate / "src").rglob("mod.rs"):
            package = "io.k8s." + ".".join(path.parent.relative_to(crate / "src").parts)
            code = re.sub(r"^\s*///.*\n", "", path.read_text(), flags=re.M)
            for name, body in re.findall(r"^pub struct (\w+) \{(\}|.*?^\})", code, re.M | re.S):
                fields = re.findall(r'tag = "(\d+)"\s*\)\]\s*pub ([\w#]+):\s*(?:[\w:]+<\s*(\w+))?', body)
                self.messages[folded(f"{package}.{name}")] = {
                    folded(field): (int(number), f"{package}.{inner}") for number, field, inner in fields
                }

    def number(self, message: str, field: str) -> str:
        fields, name = self.messages[folded(message)], folded(field)
        if name in fields:
            return str(fields[name][0])
        if field in ("apiVersion", "kind"):
            return "0"
        raise KeyError(f"{message} has no field {field}")

    def path(self, message: str, field: str, json_names: list[str]) -> str:
        """Returns the field's number, after that of the embedded message if it is in one."""
        visible = {folded(it) for it in json_names}
        for name, (number, inner) in self.messages[folded(message)].items():
            if name not in visible and folded(field) in self.messages.get(folded(inner), {}):
                return f"{number}.{self.number(inner, field)}"
        return self.number(message, field)


def type_name(schema: Schema) -> str:
    reference: str | None = schema.get("$ref") or schema.get("allOf", [{}])[0].get("$ref")
    if reference:
        name = reference.rpartition("/")[2]
        return SCALARS.get(name.rpartition(".")[2], name)
    match schema["type"]:
        case "array":
            return "[]" + type_name(schema["items"])
        case "object":
            return "{}" + type_name(schema["additionalProperties"])
        case "string":
            return "bytes" if schema.get("format") == "byte" else "string"
        case "boolean":
            return "bool"
        case _:
            return str(schema["format"])


def presence(name: str, field: GoField) -> list[str]:
    # The zero value of these is null or an empty collection, and the table's reader omits both.
    if name.startswith(("[]", "{}")) or name in ("bytes", "time", "micro-time") or field.omits_zero:
        return []
    if field.is_pointer or name == "any":
        return ["optional"]
    is_struct = "." in name or name in ("quantity", "int-or-string")
    return ["always"] if is_struct or not field.omits_empty else []


def flags(schema: Schema) -> Iterator[str]:
    strategies = schema.get("x-kubernetes-patch-strategy", "").split(",")
    merge_key = schema.get("x-kubernetes-patch-merge-key")
    implied = ("map" if merge_key else "set") if "merge" in strategies else "atomic"
    list_type = schema.get("x-kubernetes-list-type", implied) if schema.get("type") == "array" else None
    if map_type := schema.get("x-kubernetes-map-type"):
        yield map_type
    if list_type == "set":
        yield "set"
    if list_type == "map":
        yield "keys=" + ",".join(schema.get("x-kubernetes-list-map-keys", [merge_key]))
    if "merge" in strategies:
        yield "merge"
    if merge_key:
        yield f"merge-key={merge_key}"
    if "retainKeys" in strategies:
        yield "retain-keys"
    choices = schema.get("enum") or schema.get("items", {}).get("enum")
    # Spaces separate the flags, so the validation of such a field lists its choices itself.
    if choices and not any(" " in choice for choice in choices):
        yield "enum=" + ",".join(choices)
    if schema.get("default", {}) != {}:
        yield "default=" + json.dumps(schema["default"], separators=(",", ":"))


def fetch(kubectl: str, path: str) -> Schema:
    document: Schema = json.loads(subprocess.check_output([kubectl, "get", "--raw", path]))
    return document


def find_kinds(schemas: dict[str, Schema]) -> dict[str, str]:
    """Returns the API version of each served kind, by the name of its schema."""
    roots = {}
    for name, schema in schemas.items():
        for it in schema.get("x-kubernetes-group-version-kind", []):
            api_version = f"{it['group']}/{it['version']}".removeprefix("/")
            if it["kind"] in KINDS.get(api_version, "").split():
                roots[name] = api_version
    if len(roots) != sum(len(it.split()) for it in KINDS.values()):
        sys.exit("the server does not describe every kind")
    return roots


def main() -> None:
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    kubectl, go, protobuf = sys.argv[1], GoTypes(Path(sys.argv[2])), Protobuf(Path(sys.argv[3]))
    schemas: dict[str, Schema] = {}
    for api_version in KINDS:
        root = "apis" if "/" in api_version else "api"
        schemas.update(fetch(kubectl, f"/openapi/v3/{root}/{api_version}")["components"]["schemas"])
    roots = find_kinds(schemas)
    table, pending, seen = metrics_structs(), list(roots), set(roots)
    while pending:
        name = pending.pop()
        schema, lines = schemas[name], []
        properties: dict[str, Schema] = schema.get("properties", {})
        for field, described in properties.items():
            value_type = type_name(described)
            words = [field, protobuf.path(name, field, list(properties)), value_type]
            words += presence(value_type, go.fields(go.structs[name])[field])
            words += ["required"] if field in schema.get("required", []) else []
            lines.append(" " + " ".join([*words, *flags(described)]))
            if (inner := value_type.lstrip("[]{}")) in schemas and inner not in seen:
                seen.add(inner)
                pending.append(inner)
        header = [name, *([f"kind={roots[name]}"] if name in roots else [])]
        header += ["atomic"] if schema.get("x-kubernetes-map-type") == "atomic" else []
        table[" ".join(header)] = lines
    print(f"# Generated by scripts/kubernetes-schema.py from Kubernetes {fetch(kubectl, '/version')['gitVersion']}.")
    for header_line, lines in sorted(table.items()):
        print("\n".join([header_line, *sorted(lines)]))


if __name__ == "__main__":
    main()
