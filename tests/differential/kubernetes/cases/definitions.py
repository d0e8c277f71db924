"""The definitions of the custom resources that the cases use."""

from ..client import Json
from ..normalise import CUSTOM_GROUP
from .objects import make

TEXT, INTEGER = {"type": "string"}, {"type": "integer"}
OPEN = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


def struct(**properties: Json) -> Json:
    return {"type": "object", "properties": properties}


def array(items: Json, kind: str) -> Json:
    return {"type": "array", "items": items, "x-kubernetes-list-type": kind}


def version(name: str, schema: Json, **fields: Json) -> Json:
    return {"name": name, "served": True, "storage": name == "v1", "schema": {"openAPIV3Schema": schema}} | fields


def definition(kind: str, versions: list[Json], scope: str = "Namespaced") -> Json:
    names = {"kind": kind, "plural": f"{kind.lower()}s"}
    spec = {"group": CUSTOM_GROUP, "scope": scope, "names": names, "versions": versions}
    return make("CustomResourceDefinition", f"{names['plural']}.{CUSTOM_GROUP}", spec=spec)


PART = struct(name=TEXT, slot=INTEGER | {"default": 1}, size=INTEGER) | {"required": ["name"]}
WIDGET_SPEC = struct(
    replicas=INTEGER | {"minimum": 0, "maximum": 10},
    colour=TEXT | {"enum": ["red", "green"], "default": "red"},
    code=TEXT | {"pattern": "^[a-z]+$", "maxLength": 5},
    note=TEXT | {"nullable": True},
    port={"x-kubernetes-int-or-string": True},
    parts=array(PART, "map") | {"x-kubernetes-list-map-keys": ["name", "slot"]},
    tags=array(TEXT, "set"),
    steps=array(TEXT, "atomic"),
    position=struct(x=INTEGER, y=INTEGER) | {"x-kubernetes-map-type": "atomic"},
    limits=struct(low=INTEGER, high=INTEGER),
    settings={"type": "object", "additionalProperties": struct(a=TEXT, b=TEXT)},
    free=OPEN,
)
WIDGET = definition(
    "Widget",
    [
        version(
            "v1",
            struct(spec=WIDGET_SPEC, status=struct(replicas=INTEGER, phase=TEXT)),
            subresources={
                "status": {},
                "scale": {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"},
            },
            additionalPrinterColumns=[{"name": "Colour", "type": "string", "jsonPath": ".spec.colour"}],
            selectableFields=[{"jsonPath": ".spec.colour"}],
        )
    ],
)
REGION = definition("Region", [version("v1", OPEN), version("v1beta1", OPEN)], "Cluster")
