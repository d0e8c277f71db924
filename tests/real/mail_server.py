"""Runs aiosmtpd on the loopback interface, and stores each message in a Maildir.

Usage: mail_server.py FOLDER. The folder has cert.pem and key.pem, and the same in untrusted/.
"""

import ssl
import sys
import threading
from pathlib import Path

from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Mailbox
from aiosmtpd.smtp import AuthResult


class Inbox(Mailbox):
    async def handle_RCPT(self, _server, _session, envelope, address, _options):
        refusals = {"gone@shop.test": "550 No such user", "full@shop.test": "452 Mailbox full"}
        if address in refusals:
            return refusals[address]
        envelope.rcpt_tos.append(address)
        return "250 OK"


def tls(folder):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    return context


def main():
    folder = Path(sys.argv[1])

    def authenticate(_server, _session, _envelope, _mechanism, data):
        with (folder / "logins").open("ab") as logins:
            logins.write(data.login + b"\n")
        is_known = (data.login, data.password) == (b"ops@shop.test", b"correct horse")
        return AuthResult(success=is_known, handled=False)

    servers = {
        587: {"tls_context": tls(folder), "auth_required": True},
        465: {"ssl_context": tls(folder), "auth_require_tls": False},
        25: {"auth_require_tls": False},
        588: {"tls_context": tls(folder / "untrusted")},
    }
    for port, options in servers.items():
        Controller(
            Inbox(folder / "mail"),
            hostname="127.0.0.1",
            port=port,
            server_hostname="mail.test",
            authenticator=authenticate,
            ready_timeout=60,
            **options,
        ).start()
    (folder / "ready").touch()
    threading.Event().wait()


if __name__ == "__main__":
    main()
