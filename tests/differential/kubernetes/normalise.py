"""Removes from an answer what differs between two clusters of the same kind."""

import re

from .client import Json

UID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
# Requests state their own times in the year 2001, which stay as they are.
TIME = re.compile(r"20[2-9]\d-\d\d-\d\dT\d\d:\d\d:\d\dZ")
GENERATED_NAME = re.compile(r"generated-[a-z0-9]{5}\b")
ADDRESS = re.compile(r"\b10\.\d+\.\d+\.\d+\b")
# The error for a patch with an unknown field repeats the patched object.
REPEATED_OBJECT = re.compile(r'(?<=Invalid value: )"\{.*\}"(?=: strict decoding error)')
# The node ports that requests state themselves.
FIXED_NODE_PORTS = (30001, 30003)
CUSTOM_GROUP = "example.test"


def text(value: str) -> str:
    for pattern, name in [(UID, "UID"), (TIME, "TIME"), (GENERATED_NAME, "GENERATED"), (ADDRESS, "ADDRESS")]:
        value = pattern.sub(name, value)
    return REPEATED_OBJECT.sub("OBJECT", value)


def manager(entry: Json) -> str:
    return " ".join(filter(None, (entry.get(it) for it in ("manager", "operation", "apiVersion", "subresource"))))


def normalise(value: Json, key: str = "") -> Json:
    match value:
        case str() if key == "resourceVersion":
            return "VERSION" if value else ""
        case str():
            return text(value)
        case int() if key in ("nodePort", "healthCheckNodePort") and value not in FIXED_NODE_PORTS:
            return "PORT"
        case list() if key == "managedFields":
            # Their order depends on the second in which each write happened.
            return {manager(it): {"time": "time" in it, "fields": it.get("fieldsV1")} for it in value}
        case list() if key == "causes":
            return sorted(map(normalise, value), key=lambda it: (it.get("field", ""), it.get("message", "")))
        case list():
            return [normalise(it) for it in value]
        case dict():
            # The status of a built-in kind changes after the answer, so settled.py waits for it and keeps it.
            is_custom = str(value.get("apiVersion")).startswith(CUSTOM_GROUP)
            has_status = "metadata" in value and isinstance(value.get("status"), dict) and not is_custom
            is_result = str(value.get("kind")).endswith("Review")
            dropped = "status" if has_status and not is_result else None
            return {name: normalise(it, name) for name, it in value.items() if name != dropped}
    return value
