"""YAML syntax, and files as editors save them."""

from collections.abc import Callable

from ..case import LENIENT, MAIN, STRICTER, Case

APP = "services:\n  app:\n    image: app\n"
VALID = {
    "an anchor": f"x-e: &e {{A: '1'}}\n{APP}    environment: *e\n    labels: *e",
    "an anchor on a scalar": f"{APP}    user: &u me\n    hostname: *u",
    "an anchor that is redefined": f"x-a: &a one\nx-b: &a two\n{APP}    user: *a",
    "a merge key": f"x-d: &d {{user: a, tty: true}}\n{APP}    user: own\n    <<: *d",
    "a list of merges": f"x-a: &a {{user: a}}\nx-b: &b {{user: b, tty: true}}\n{APP}    <<: [*a, *b]",
    "nested merges": f"x-a: &a {{user: a}}\nx-b: &b {{<<: *a, tty: true}}\n{APP}    <<: *b",
    "a merge is shallow": f"x-d: &d {{labels: {{a: b}}}}\n{APP}    <<: *d\n    labels: {{c: d}}",
    "a merge in environment": f"x-e: &e {{A: a, B: a}}\n{APP}    environment: {{<<: *e, B: b}}",
    "a variable in an anchor": f"x-d: &d {{user: '${{U:-me}}$$'}}\n{APP}    <<: *d",
    "a service as an anchor": "services:\n  a: &a {image: a, ports: [80]}\n  b: *a",
    "block scalars": f"{APP}    environment:\n      A: |\n        a\n         b\n\n"
    "      B: >-\n        a\n        b\n\n        c\n      C: |+\n        a\n\n",
    "a folded command": f'{APP}    command: >\n      sh -c "a &&\n        b"\n',
    "a continued command": f"{APP}    command: |\n      run \\\n        --flag\n",
    "escapes": APP + r"""    environment: {A: "\t\u00e9\x41\\\"\e", B: 'it''s\n', C: "\U0001F600\x7f\u0085\u2028"}""",
    "a plain scalar over two lines": f"{APP}    command: a\n      b",
    "string tags": f"{APP}    environment: {{A: !!str 010, B: !!str null, C: !!str true}}\n    user: !!str 5",
    "a null tag": f"{APP}    environment: {{A: !!null }}",
    "a binary tag": f"{APP}    user: !!binary bWU=",
    "document markers": f"%YAML 1.1\n---\n{APP}...\n",
    "two documents": f"{APP}    user: a\n---\nservices: {{app: {{user: b}}}}",
    "JSON": '{\n\t"services": {"app": {"image":"app", "ports": [80], "tty": true}}\n}',
    "comments": f"# a\n{APP} # b\n    user: a#b # c\n#d",
    "a tab after a colon": f"{APP}    user:\tme\t# comment",
    "an unindented list": f"{APP}    dns:\n    - 192.0.2.1",
    "an unindented flow list": f"{APP}    command: [\n    a,\n    b,\n  ]",
    "an unindented quoted string": f'{APP}    command: "a\n    b"',
    "colons in a flow list": f"{APP}    ports: [80:80, 127.0.0.1:81:81]",
    "names": "services: {Ab_c-1: {image: a}, '1': {image: a}, x-a: {image: a}}",
}
INVALID = {
    "a tab as indentation": "services:\n\tapp: {image: a}",
    "a duplicate key": f"{APP}    user: a\n    user: b",
    "an undefined alias": f"{APP}    labels: *none",
    "a recursive alias": f"{APP}    labels: &a {{a: *a}}",
    "an open quote": f'{APP}    user: "a',
    "a merge of a scalar": f"{APP}    <<: a",
    "a list at the top": "- a",
    "an empty file": "",
    "the first format": "app: {image: a}",
    "a service that is null": "services: {app: }",
    "a name with a space": "services: {a b: {image: a}}",
    "a control character": f"{APP}    user: a\x01b",
}
LENIENT_FILES = {
    "two merge keys": f"x-a: &a {{user: a}}\nx-b: &b {{tty: true}}\n{APP}    <<: *a\n    <<: *b",
    "an empty last document": f"{APP}---\n",
    "a number as a key": f"{APP}    labels: {{1: a}}",
    "a number as the version": f"version: 3\n{APP}",
}
TEXT_FILES = {
    MAIN: f"{APP}    user: $U\n    env_file: a.env\n    label_file: l.env\n    command:\n      - é\n",
    ".env": "U=me\nV=1\n",
    "a.env": "A=é\nV\n# comment\nB='two words'\n",
    "l.env": "a=b\nc=d\n",
}
ENCODINGS: dict[str, Callable[[str], bytes]] = {
    "a BOM": lambda text: text.encode("utf-8-sig"),
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "a BOM and CRLF": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "trailing spaces": lambda text: text.replace("\n", "  \n").encode(),
    "blank lines": lambda text: text.replace("\n", "\n \n").encode(),
    "no last newline": lambda text: text.rstrip().encode(),
    "UTF-16LE": lambda text: f"\ufeff{text}".replace("\n", "\r\n").encode("utf-16-le"),
    "UTF-16BE": lambda text: f"\ufeff{text}".encode("utf-16-be"),
}


def saved_with(encoding: str, name: str, content: bytes) -> Case:
    case = Case(f"{name} with {encoding}", {**TEXT_FILES, name: content})
    return case.differs(LENIENT, "accepted") if encoding.startswith("UTF-16") and name != MAIN else case


def cases() -> list[Case]:
    return [
        *(Case(name, {MAIN: text}) for name, text in VALID.items()),
        *(Case(name, {MAIN: text}).invalid() for name, text in INVALID.items()),
        *(Case(name, {MAIN: text}).differs(LENIENT, "accepted") for name, text in LENIENT_FILES.items()),
        Case("a misspelt tag", {MAIN: f"{APP}    ports: !overide [80]"}).differs(STRICTER, "warning"),
        Case("neither image nor build", {MAIN: "services: {app: {tty: true}}"}).invalid(),
        Case("a dot in a service's name", {MAIN: "services: {a.b: {image: a}}"}),
        *(saved_with(how, name, save(text)) for how, save in ENCODINGS.items() for name, text in TEXT_FILES.items()),
        saved_with("Latin-1", MAIN, TEXT_FILES[MAIN].encode("latin-1")).invalid(),
        saved_with("Latin-1", "a.env", b"A=caf\xe9\n").differs(STRICTER, "refused"),
    ]
