#!/usr/bin/env python3
"""Records a real API server's answers to the writes in src/kubernetes/kube-model/tests/writes.txt.

Usage: kubernetes-answers.py URL TOKEN FILE

The server must be a new, disposable one on loopback, because its certificate is not checked and
the objects stay in it. FILE is rewritten in place. Its lines are:

  object PATH JSON   creates the object that the following cases start from
  create EDITS       a dry run that creates an edited copy, named `copy`
  update EDITS       a dry run that replaces the stored object with an edited one
   = JSON            the answer, as edits of the stored object
   ! FIELD: MESSAGE  a cause of a 422 answer
   400 MESSAGE       another refusal

EDITS maps dotted paths to new values, where null removes a field and `~` is a dot in a key.
"""

import copy
import json
import ssl
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

NAMESPACE = "model"


def request(method: str, path: str, body: Any = None) -> tuple[int, Any]:
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    headers = {"Authorization": f"Bearer {sys.argv[2]}", "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    call = urllib.request.Request(sys.argv[1] + path, data, headers, method=method)
    try:
        with urllib.request.urlopen(call, timeout=30, context=context) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def edited(base: Any, edits: dict[str, Any]) -> Any:
    result = copy.deepcopy(base)
    for path, value in edits.items():
        *parents, last = [it.replace("~", ".") for it in path.split(".")]
        parent = result
        for name in parents:
            parent = parent[int(name)] if isinstance(parent, list) else parent.setdefault(name, {})
        if isinstance(parent, list):
            parent[int(last) : int(last) + 1] = [value]
        elif value is None:
            parent.pop(last, None)
        else:
            parent[last] = value
    return result


def difference(old: Any, new: Any, path: str = "") -> dict[str, Any]:
    """Returns the edits that turn one value into another."""
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        old, new = ({str(index): it for index, it in enumerate(items)} for items in (old, new))
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return {} if old == new else {path[1:]: new}
    edits = {}
    for key in sorted({*old, *new}):
        edits.update(difference(old.get(key), new.get(key), f"{path}.{key.replace('.', '~')}"))
    return edits


def without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: without_nulls(it) for key, it in value.items() if it is not None}
    return [without_nulls(it) for it in value] if isinstance(value, list) else value


def stable(answer: Any) -> Any:
    """Removes what differs between runs."""
    uid = answer.get("metadata", {}).get("uid", "UID")
    answer = without_nulls(json.loads(json.dumps(answer).replace(uid, "UID")))
    volatile = ["creationTimestamp", "managedFields", "resourceVersion"]
    return edited(answer, {f"metadata.{it}": None for it in volatile})


def compact(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))


def describe(base: Any, code: int, answer: Any) -> list[str]:
    if code < 300:
        return [f" = {compact(difference(stable(base), stable(answer)))}"]
    if code != 422:
        return [f" {code} {answer['message']}"]
    # What follows the first line is a dump of the difference.
    return [f" ! {it['field']}: {it['message'].splitlines()[0]}" for it in answer["details"]["causes"]]


def main() -> None:
    if len(sys.argv) != 4 or urllib.parse.urlsplit(sys.argv[1]).hostname != "127.0.0.1":
        sys.exit(__doc__)
    file, lines = Path(sys.argv[3]), []
    request("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
    request("POST", f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts", {"metadata": {"name": "default"}})
    collection, single = "", ""
    sent: Any = None
    stored: Any = None
    for line in (it for it in file.read_text().splitlines() if not it.startswith(" ")):
        lines.append(line)
        verb, _, rest = line.partition(" ")
        if verb == "object":
            collection, _, body = rest.partition(" ")
            sent = json.loads(body)
            single = f"{collection}/{sent['metadata']['name']}"
            code, stored = request("POST", collection, sent)
            if sent["kind"] == "CustomResourceDefinition":
                time.sleep(3)  # The server establishes it in the background.
            if code in (201, 409):
                code, stored = request("GET", single)
            if code >= 300:
                sys.exit(f"cannot create {single}: {stored['message']}")
            lines += describe({"metadata": {}}, code, stored)
        elif verb == "create":
            body = edited(sent, {"metadata.name": "copy", **json.loads(rest)})
            lines += describe(stored, *request("POST", f"{collection}?dryRun=All", body))
        elif verb == "update":
            body = edited(request("GET", single)[1], json.loads(rest))
            lines += describe(stored, *request("PUT", f"{single}?dryRun=All", body))
    file.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
