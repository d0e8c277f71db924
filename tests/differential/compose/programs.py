"""Runs the two programs on a case. Neither reaches an engine or a network."""

import io
import json
import socketserver
import subprocess
import tarfile
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from .case import Case

Json = dict[str, Any]

# The name that `swarmr stack config` assumes.
STACK = "stack"
EXTERNAL_NETWORKS = ("outside", "real-name")
# The kind of the objects in each list of a release's request.
KINDS = {
    "Networks": "networks",
    "Secrets": "secrets",
    "Configs": "configs",
    "Services": "services",
    "SelectorServices": "selector-services",
    "NetworkPolicies": "network-policies",
}


@dataclass(frozen=True)
class Output:
    status: int
    stdout: str
    stderr: str


@dataclass(frozen=True)
class Programs:
    swarmr: Path
    compose: Path

    def compose_config(self, case: Case, directory: Path) -> Output:
        files = [word for file in case.compose_files for word in ("-f", file)]
        # As in Docker Swarm, a stack has its secrets and configs even if no service uses them.
        flags = ["-p", STACK, "--all-resources", *files, *case.flags]
        return run([self.compose, *flags, "config", "--format", "json"], case, directory)

    def stack(self, arguments: Sequence[str], case: Case, directory: Path) -> Output:
        files = [word for file in case.compose_files for word in ("-c", file)]
        return run([self.swarmr, "stack", *arguments, *files, *case.flags], case, directory)

    def deploy(self, case: Case, directory: Path, has_builds: bool) -> tuple[Output, Json]:
        """Returns the objects that `stack deploy` creates, by kind and name."""
        flags = ["--detach", "--resolve-image=never", *(["--build"] if has_builds else [])]
        with recorder(directory / "socket") as created:
            return self.stack(["deploy", *flags, STACK], case, directory), created


def write_files(case: Case, directory: Path) -> None:
    for name, content in case.files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)


def run(command: Sequence[str | Path], case: Case, directory: Path) -> Output:
    environment = {
        "HOME": str(directory / "home"),
        "DOCKER_HOST": f"unix://{directory}/no-engine",
        "SWARMR_SOCKET": str(directory / "socket"),
        **case.shell,
    }
    done = subprocess.run(
        command, cwd=directory, env=environment, input=case.stdin.encode(), capture_output=True, timeout=600
    )
    return Output(done.returncode, done.stdout.decode(), done.stderr.decode(errors="replace"))


@contextmanager
def recorder(socket: Path) -> Iterator[Json]:
    """Serves an API that has only the external networks, and records the builds and the release.

    A daemon would not show the contents of secrets, and would need cleaning between cases.
    """
    created: Json = {}

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            kind = urlsplit(self.path).path.split("/")[-1]
            if kind == STACK:
                self.respond({"AppliesReleases": True})
            else:
                self.respond([external_network(name) for name in EXTERNAL_NETWORKS if kind == "networks"])

        def do_POST(self) -> None:
            if self.path.endswith("/builds"):
                return self.build()
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if self.path.endswith("/plan"):
                # A plan without changes would not be applied.
                self.respond({"Changes": [{"Action": "create", "Kind": "stack", "Name": STACK}]})
            elif self.path.endswith("/apply"):
                created.update(describe_stack(body["Stack"]))
                self.respond({"Release": 1})
            else:
                self.send_error(404)

        def build(self) -> None:
            body = b""
            while size := int(self.rfile.readline(), 16):
                body += self.rfile.read(size + 2)[:size]
                # The body of a build with SSH agents stays open after its archive.
                if body.endswith(b"\0\n"):
                    self.close_connection = True
                    break
            else:
                self.rfile.readline()
            build = describe_build(body)
            created.setdefault("builds", {})[build["Name"]] = build
            system, _, architecture = build.get("Platform", "").partition("/")
            platform = {"OS": system, "Architecture": architecture}
            self.respond({"Built": {"Reference": build["Name"], "Platform": platform}})

        def respond(self, value: object) -> None:
            body = json.dumps(value).encode() + b"\n"
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            pass

    with socketserver.ThreadingUnixStreamServer(str(socket), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.005,))
        thread.start()
        try:
            yield created
        finally:
            server.shutdown()
            thread.join()


def describe_build(body: bytes) -> Json:
    """Returns a build's request, with the content of its Dockerfile and of the file `marker` in its context."""
    line, _, archive = body.partition(b"\n")
    build: Json = json.loads(line)
    build["BuildArgs"] = build.pop("Args", {})
    build["BuildSecrets"] = build.pop("Secrets", {})
    if "GitURL" in build:
        return {"Context": build.pop("GitURL"), "Dockerfile": "Dockerfile"} | build
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        files = {entry.name: file.read() for entry in tar if (file := tar.extractfile(entry))}
    for source in build.get("Contexts", {}).values():
        if "Directory" in source:
            source["Directory"] = files[f"{source['Directory']}/marker"].decode()
    return build | {"Context": files["marker"].decode(), "Dockerfile": files[build["Dockerfile"]].decode()}


def describe_stack(stack: Json) -> Json:
    """Returns the objects that a release would create, by kind and name."""
    created: Json = {}
    for key, kind in KINDS.items():
        for body in stack[key]:
            # A secret or config that has only a name is external.
            if body.keys() != {"Name"}:
                created.setdefault(kind, {}).setdefault(body["Name"], body)
    return created


def external_network(name: str) -> Json:
    return {"Id": name, "Name": name, "Scope": "swarm", "Driver": "overlay", "Created": "2025-01-01T00:00:00Z"}
