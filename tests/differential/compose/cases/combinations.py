"""Random combinations of keys, spread over several files, `extends` and `include`."""

import random

from ..case import Case
from .keys import INDEPENDENT
from .merging import over_extends, over_files, over_include


def combination(seed: int, number: int) -> Case:
    generator = random.Random(f"{seed} {number}")
    by_key: dict[str, list[str]] = {}
    for fragment in INDEPENDENT:
        by_key.setdefault(fragment.partition(":")[0], []).append(fragment)
    # The layers draw from the same few keys, so that they meet. Keys with many forms are likelier.
    keys = list(dict.fromkeys(fragment.partition(":")[0] for fragment in generator.sample(INDEPENDENT, 24)))
    used: set[str] = set()
    layers: list[str] = []
    spread = generator.choice((over_files, over_extends, over_include))
    # A longer chain of `extends` can meet the fault of Compose that `merging` has a case for.
    for _ in range(2 if spread is over_extends else generator.randint(2, 3)):
        fragments = []
        for key in generator.sample(keys, len(keys) * 2 // 3):
            fragment = generator.choice(by_key[key])
            # Compose refuses an exact repetition in some lists.
            if fragment in used:
                continue
            used.add(fragment)
            if layers and key != "image" and generator.random() < 0.15:
                fragment = fragment.replace(":", generator.choice((": !reset", ": !override")), 1)
            fragments.append(fragment)
        layers.append("\n".join(fragments))
    return spread(layers, f"of seed {seed}, number {number}")


def cases(seed: int, count: int) -> list[Case]:
    return [combination(seed, number) for number in range(count)]
