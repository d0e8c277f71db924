"""A client of the Kubernetes API on loopback."""

import base64
import copy
import http.client
import json
import ssl
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = Any
TIMEOUT_SECONDS = 30


@dataclass(frozen=True)
class Response:
    status: int
    # Text, if it is not JSON.
    body: Json
    warnings: list[str]


class Client:
    """One connection, with the credentials of a kubeconfig's current context. Not thread-safe."""

    def __init__(self, kubeconfig: Path) -> None:
        self.kubeconfig = kubeconfig
        config = json.loads(self.kubectl("config", "view", "--raw", "--minify", "--output=json").stdout)
        cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
        self.address = cluster["server"].removeprefix("https://")
        self.headers = {"User-Agent": "differential", "Accept": "application/json"}
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if authority := cluster.get("certificate-authority-data"):
            self.tls.load_verify_locations(cadata=base64.b64decode(authority).decode())
        else:
            self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        if "token" in user:
            self.headers["Authorization"] = f"Bearer {user['token']}"
        else:
            # The ssl module reads a client's identity only from a file.
            identity = kubeconfig.with_suffix(".pem")
            identity.touch(mode=0o600)
            parts = [base64.b64decode(user[f"client-{it}-data"]) for it in ("certificate", "key")]
            identity.write_bytes(b"\n".join(parts))
            self.tls.load_cert_chain(identity)
        self.connection = self.connect()

    def connect(self) -> http.client.HTTPSConnection:
        """Returns another connection, which opens on first use. Requests on it need `headers`."""
        return http.client.HTTPSConnection(self.address, context=self.tls, timeout=TIMEOUT_SECONDS)

    def clone(self) -> "Client":
        """Returns a client for another thread."""
        other = copy.copy(self)
        other.connection = self.connect()
        return other

    def send(self, method: str, path: str, body: Json = None, headers: dict[str, str] | None = None) -> Response:
        """Sends `body` as it is if it is bytes, and otherwise as JSON."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        content = {} if data is None else {"Content-Type": "application/json"}
        try:
            self.connection.request(method, path, data, self.headers | content | (headers or {}))
            response = self.connection.getresponse()
            text = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException):
            self.connection.close()
            raise
        try:
            parsed = json.loads(text)
        except ValueError:
            parsed = text
        return Response(response.status, parsed, response.headers.get_all("Warning", []))

    def kubectl(self, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        cache = self.kubeconfig.with_suffix(".cache")
        command = ["kubectl", f"--kubeconfig={self.kubeconfig}", f"--cache-dir={cache}", *arguments]
        return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
