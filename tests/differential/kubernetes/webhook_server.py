"""An HTTPS server on loopback that plays admission and conversion webhooks."""

import base64
import json
import ssl
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from .client import Json

# Maps the path, without its slash, and the review's request to the review's response.
Answer = Callable[[str, Json], Json]


@dataclass
class WebhookServer:
    certificate: bytes
    port: int = 0
    calls: list[Json] = field(default_factory=list)

    def client_config(self, path: str) -> Json:
        return {"url": f"https://127.0.0.1:{self.port}/{path}", "caBundle": base64.b64encode(self.certificate).decode()}

    def take_calls(self) -> list[Json]:
        calls, self.calls = self.calls, []
        return calls


def self_signed() -> tuple[bytes, ssl.SSLContext]:
    command = "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out certificate -subj /CN=webhook"
    with tempfile.TemporaryDirectory() as directory:
        arguments = [*command.split(), "-addext", "subjectAltName=IP:127.0.0.1"]
        subprocess.run(arguments, cwd=directory, check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(Path(directory, "certificate"), Path(directory, "key"))
        return Path(directory, "certificate").read_bytes(), context


@contextmanager
def serving(answer: Answer) -> Iterator[WebhookServer]:
    certificate, context = self_signed()
    webhooks = WebhookServer(certificate)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            path, request = self.path[1:].partition("?")[0], review.pop("request")
            webhooks.calls.append({"path": path, "request": request})
            body = json.dumps(review | {"response": {"uid": request["uid"]} | answer(path, request)}).encode()
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        webhooks.port = server.server_address[1]
        threading.Thread(target=server.serve_forever).start()
        try:
            yield webhooks
        finally:
            server.shutdown()
