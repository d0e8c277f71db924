"""The project that every tool deploys: copies of a shop with a database, a migration, a web service and a worker."""

import json
from dataclasses import dataclass
from pathlib import Path

from swarm_api.client import Json

# Tags of the tests' image `web`. The broken one has no configuration for its server, so only that service fails.
FIRST, SECOND, BROKEN = "1", "2", "broken"
DATA_MIB = 16
LOG_LINES = 1000


@dataclass
class Project:
    name: str
    copies: int
    version: str = FIRST
    replicas: int = 2
    rotations: int = 0
    has_worker_check: bool = True

    @property
    def directory(self) -> Path:
        return Path.home() / self.name

    @property
    def secret(self) -> str:
        return f"key {self.rotations}"

    @property
    def next_version(self) -> str:
        return SECOND if self.version == FIRST else FIRST

    def names(self, kind: str) -> list[str]:
        """Returns the name of a service or a volume in each copy."""
        return [f"{kind}{number}" for number in range(self.copies)]

    def host(self, web: str) -> str:
        return f"{web}.{self.name}.test"

    def write(self) -> None:
        self.directory.mkdir(exist_ok=True)
        (self.directory / "compose.yaml").write_text(self.file({"file": "./key"}))
        (self.directory / ".env").write_text(f"VERSION={self.version}\n")
        (self.directory / "key").write_text(self.secret)

    def file(self, secret: Json) -> str:
        services: dict[str, Json] = {}
        for number in range(self.copies):
            services |= self.services(number)
        volumes: Json = {name: {} for name in self.names("rows")}
        return json.dumps({"services": services, "volumes": volumes, "secrets": {"key": secret}}, indent=2)

    def services(self, number: int) -> dict[str, Json]:
        def service(image: str, script: str) -> Json:
            # The test hosts have no registry.
            return {"image": image, "pull_policy": "never", "command": ["sh", "-c", script]}

        def check(port: int, path: str) -> Json:
            return {"test": f"wget -qO- 127.0.0.1:{port}{path}", "interval": "10s"}

        db, migrate, web = f"db{number}", f"migrate{number}", f"web{number}"
        image = "web:${VERSION}"
        fill = f"[ -e /data/rows ] || head -c {DATA_MIB << 20} /dev/urandom >/data/rows"
        # The shell ignores the image's own signal.
        server = {"restart": "unless-stopped", "init": True, "stop_signal": "SIGTERM"}
        application = server | {
            "secrets": ["key"],
            "depends_on": {migrate: {"condition": "service_completed_successfully"}},
        }
        return {
            db: service("tools:latest", f"{fill}; exec busybox httpd -f -h /etc -p 5432")
            | server
            | {"volumes": [f"rows{number}:/data"], "healthcheck": check(5432, "/hostname")},
            migrate: service(image, f"wget -qO- {db}:5432/hostname")
            | {"depends_on": {db: {"condition": "service_healthy"}}},
            web: service(image, "sleep 1; exec nginx -c /etc/nginx/nginx.conf")
            | application
            | {
                "healthcheck": check(80, "/"),
                "deploy": {"replicas": self.replicas},
                "x-swarmr": {"routes": [f"{self.host(web)}=80"]},
            },
            f"worker{number}": service(image, f"busybox seq {LOG_LINES} | sed 's/^/job /'; exec sleep 86400")
            | application
            | ({"healthcheck": {"test": "true", "interval": "10s"}} if self.has_worker_check else {}),
        }
