"""What the benchmark needs to know about a kind of object."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .cluster import WORKERS, Cluster

SERVICES = "/services?status=true"

# Acts on the object with this name.
Step = Callable[[Cluster, str], object]


def starting_service(cluster: Cluster) -> str | None:
    for service in cluster.items(SERVICES):
        spec, status = service["Spec"], service["ServiceStatus"]
        started = status["RunningTasks"] + status["CompletedTasks"]
        if started < status["DesiredTasks"] and "Schedule" not in spec.get("Swarmr", {}):
            return f"service {spec['Name']} has {status}"
    return None


@dataclass(frozen=True)
class Kind:
    name: str
    # The write that is measured.
    create: Step
    # The lists that must gain an entry for each object.
    lists: Sequence[str]
    # The fields of `State` that it fills.
    tables: Sequence[str] = ()
    # Creates what all objects share.
    set_up: Callable[[Cluster], object] | None = None
    # Creates what one object refers to or selects, so that a scan of those for each object shows.
    prepare: Step | None = None
    # Returns why the cluster has not settled.
    obstacle: Callable[[Cluster], str | None] = starting_service
    # Reads besides those that are measured for all kinds.
    reads: Sequence[str] = ()
    # The most objects in the smaller cluster.
    max_size: int = 100
    workers: int = WORKERS
    # How many objects may be created at once.
    clients: int = 16
    # The interval of its periodic work, which the idle window has to cover.
    period_seconds: float = 0
