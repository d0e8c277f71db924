"""Generates requests from a table of fields."""

import copy
import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from .client import Json

ABSENT = object()
BLANK_FORMS = ["absent", "null", "empty", "zero"]


@dataclass(frozen=True)
class Field:
    """A field, with sample values. The first valid one determines its type."""

    name: str
    # Swarm must accept these, and swarmr must not warn about them.
    valid: Sequence[Json]
    # Probably mistakes: if swarmr accepts one, it must warn.
    doubtful: Sequence[Json] = ()
    # No expectation except that both sides agree.
    other: Sequence[Json] = ()
    # The minor API version that introduced it.
    since: int = 41

    def blank(self, form: str) -> Json:
        sample = (self.valid or self.doubtful or self.other)[0]
        if form == "absent":
            return ABSENT
        if form == "null":
            return None
        if form == "empty":
            return type(sample)() if isinstance(sample, list | dict) else ""
        if isinstance(sample, list):
            return [type(sample[0])()]
        if isinstance(sample, dict):
            return {key: type(value)() for key, value in sample.items()}
        return 0 if isinstance(sample, str) else type(sample)()


@dataclass(frozen=True)
class Variant:
    label: str
    changes: dict[str, Json]
    expect: str = ""


@dataclass(frozen=True)
class Group:
    """The fields of one object within a spec."""

    # Dotted; a number is an index in a list.
    path: str
    fields: Sequence[Field]
    # What else a spec needs for this object to be valid, by path.
    context: dict[str, Json] = field(default_factory=dict)
    # Whether the fields reach the container.
    runs: bool = False
    since: int = 41
    # Distinguishes groups with the same path.
    kind: str = ""

    def at(self, entry: Field) -> str:
        return f"{self.path}.{entry.name}".lstrip(".")

    def label(self, path: str, form: str) -> str:
        short = path.replace("TaskTemplate.ContainerSpec.", "Container.").replace("TaskTemplate.", "Task.")
        return f"{short}{f' ({self.kind})' if self.kind else ''} {form}"

    def known(self, minor: int) -> list[Field]:
        return [it for it in self.fields if max(it.since, self.since) <= minor]

    def samples(self, entry: Field) -> Iterator[Variant]:
        for expect, values in [("valid", entry.valid), ("doubtful", entry.doubtful), ("", entry.other)]:
            for value in values:
                text = json.dumps(value)
                text = text if len(text) <= 120 else f"{text[:80]}… ({len(text)} characters)"
                yield Variant(self.label(self.at(entry), f"= {text}"), {self.at(entry): value}, expect)

    def variants(self, minor: int) -> Iterator[Variant]:
        """Each field in each form."""
        for entry in self.known(minor):
            for form in BLANK_FORMS:
                yield Variant(self.label(self.at(entry), form), {self.at(entry): entry.blank(form)})
            yield from self.samples(entry)

    def all_set(self, minor: int) -> dict[str, Json]:
        return {self.at(it): it.valid[0] for it in self.known(minor) if it.valid}

    def combined(self, minor: int) -> Iterator[Variant]:
        """Fewer variants for slow cases: all fields in one form at once, then the remaining samples."""
        known = self.known(minor)
        if not known:
            return
        optional = [it for it in known if self.at(it) not in self.context]
        defaults = {self.at(it): type(it.valid[0])() for it in optional if it.valid}
        yield Variant(self.label(self.path or "spec", "all null"), {self.at(it): None for it in optional})
        yield Variant(self.label(self.path or "spec", "all empty or zero"), defaults)
        yield Variant(self.label(self.path or "spec", "all set"), self.all_set(minor), "valid")
        for entry in known:
            yield from list(self.samples(entry))[1 if entry.valid else 0 :]


def build(base: Json, *changes: dict[str, Json]) -> Json:
    """Returns a copy of `base` with values put at paths."""
    spec = copy.deepcopy(base)
    for path, value in [it for change in changes for it in change.items()]:
        keys = path.split(".")
        parent = spec
        for key, following in zip(keys, keys[1:], strict=False):
            if key.isdigit():
                if not parent:
                    parent.append({})
                parent = parent[int(key)]
            else:
                parent = parent.setdefault(key, [] if following.isdigit() else {})
        if value is ABSENT:
            parent.pop(keys[-1], None)
        else:
            parent[keys[-1]] = copy.deepcopy(value)
    return spec
