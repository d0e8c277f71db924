"""Random sequences of applies and patches by several managers."""

from random import Random

from ..client import Json
from ..sequences import Sequence, Step
from .objects import container, deployment, make

STEPS = 12


def some(random: Random, choices: str, most: int = 3) -> list[str]:
    return random.sample(choices, random.randint(0, min(most, len(choices))))


def part(random: Random, **fields: Json) -> Json:
    return {key: it for key, it in fields.items() if random.random() < 0.5}


def values(random: Random, keys: str = "abc") -> Json:
    return {key: random.choice("112") for key in some(random, keys)}


def variables(random: Random) -> list[Json]:
    return [{"name": name, "value": value} for name, value in values(random, "ABCDE").items()]


def metadata(random: Random) -> Json:
    return part(random, labels=values(random), finalizers=[f"a.test/{it}" for it in some(random, "wxyz")])


def containers(random: Random) -> list[Json]:
    return [
        container(name)
        | part(
            random,
            env=variables(random),
            args=some(random, "ab"),
            ports=[{"containerPort": 80 + int(it)} for it in some(random, "012")],
            resources=part(random, limits=part(random, cpu=random.choice("12"), memory="1Gi")),
            readinessProbe={"tcpSocket": {"port": 80}} | part(random, periodSeconds=random.choice([5, 10])),
        )
        for name in some(random, "abc", 2)
    ]


def strategic(random: Random) -> Json:
    changed = variables(random)
    names = [it["name"] for it in changed]
    deleted = [it for it in some(random, "ABCDE", 2) if it not in names]
    for name in some(random, "ABCDE"):
        if name not in names + deleted:
            names.insert(random.randint(0, len(names)), name)
    main = {"name": "main", "env": changed + [{"name": it, "$patch": "delete"} for it in deleted]}
    main |= part(random, **{"$setElementOrder/env": [{"name": it} for it in names]})
    return {"metadata": metadata(random), "spec": {"template": {"spec": {"containers": [main, *containers(random)]}}}}


def widget(random: Random) -> Json:
    return part(
        random,
        parts=[{"name": it} | part(random, slot=random.choice([1, 2]), size=1) for it in some(random, "abc")],
        tags=some(random, "abcd"),
        position=part(random, x=1, y=2),
        limits=part(random, low=random.choice([1, 2]), high=3),
        settings={key: values(random, "ab") for key in some(random, "kl")},
        free={key: random.choice([values(random), values(random), 1, [1]]) for key in some(random, "mn")},
    )


def step(random: Random, kind: str, name: str) -> Step:
    manager = random.choice(["ann", "bob", "eve"])
    if random.random() < 0.3:
        if kind == "Widget":
            return Step("merge", {"spec": widget(random)}, manager)
        return Step("strategic", strategic(random), manager)
    spec = widget(random) if kind == "Widget" else {"template": {"spec": part(random, containers=containers(random))}}
    return Step("apply", make(kind, name, metadata(random), spec=spec), manager, random.random() < 0.5)


def sequences(seed: int, count: int) -> list[Sequence]:
    random, result = Random(seed), []
    for number in range(count):
        name = f"random-{seed}-{number}"
        first = make("Widget", name) if number % 2 else deployment(name, replicas=0)
        steps = [Step(random.choice(["create", "apply"]), first, "creator")]
        result.append(Sequence(name, steps + [step(random, first["kind"], name) for _ in range(STEPS)]))
    return result
