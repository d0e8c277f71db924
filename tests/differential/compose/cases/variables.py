"""Interpolation, `.env`, `env_file`, and the variables that configure Compose itself."""

import json
from dataclasses import replace

from ..case import LENIENT, MAIN, OVERRIDE_FILE, SCALARS, SHELL, STRICTER, Case, lines, with_keys

OPERATORS = (":-", "-", ":+", "+")
TEXTS = lines(r"""
    $SET ${SET} a${SET}b $SET.x $SET-x ${SET}_x $SET$SET
    $UNSET ${OTHER} $SET_X $set
    $$SET $$$SET $$$$ $${SET} a$$
    $ 5$ $1 $(date) $- ^a$ $é $.
    ${UNSET:-${SET}} ${UNSET:-${OTHER:-${EMPTY:-deep}}} ${SET:+${NUMBER}}
    ${UNSET:-$OTHER}
    ${SET:-$UNSET}
    ${UNSET:-} ${UNSET-} ${UNSET:-a b} ${UNSET:-a:-b} ${UNSET:-http://a:1/?q=1}
    ${UNSET:-$$} ${UNSET:-$$SET}
    ${UNSET:-{{.Node.ID}}}
    ${SET:-{"a": 1}} ${UNSET:-{"a": {"b": 1}}}
    ${UNSET:-a}b} {${SET}}
    ${SET:?message} ${SET?message} ${EMPTY?message}
    ${UNSET-a:?b} ${SET:+a-b} ${UNSET:-a+b}
    ${COMPOSE_PROJECT_NAME}
""")
INVALID_TEXTS = lines("""
    ${UNSET:?message}
    ${UNSET?}
    ${EMPTY:?message}
    ${UNSET:-${OTHER:?message}}
    ${SET
    ${}
    ${ SET }
    ${1A}
    ${SET:}
    ${SET:=a}
    ${SET/a/b}
    ${#SET}
""")
TYPED = lines("""
    deploy: {replicas: "${NUMBER}"} ;; tty: $YES ;; cpus: 0.$NUMBER ;; stop_grace_period: ${NUMBER}s
    user: $NUMBER ;; hostname: $YES ;; command: [sleep, $NUMBER]
    image: app:${UNSET:-2} ;; ports: ["808$NUMBER:80", $NUMBER] ;; volumes: ["${UNSET:-./a}:/a"]
    environment: ["A=${EMPTY}", B=$SET] ;; labels: {$SET: key}
    environment: {A: $EMPTY} ;; user: $EMPTY ;; working_dir: $UNSET ;; restart: $EMPTY
    command: echo $$HOME "$SET and $SET" ;; healthcheck: {test: echo $$A}
    env_file: ${UNSET:-a}.env
    secrets: [{source: key, mode: "${UNSET:-0400}"}]
    network_mode: $EMPTY ;; platform: $EMPTY ;; ipc: $EMPTY ;; cpuset: $EMPTY
    dns: $EMPTY
    ports: [{target: 80, published: $EMPTY}]
""")
ENV_FILES = [
    "A=1\n\n# comment\n  B = two words  \nexport C=3\nD=\n",
    "A: 1\nB : x=y\nC=x: y",
    "A=1 # comment\nB=1#2\nC='1' # comment\nD=\"1 # 2\"\nE= # comment",
    'A=\'$SET \\n "\'\nB="$SET \\n \\t \\" \\\\ \\$SET"\nC=$SET\\n',
    "A=\"one\ntwo\"\nB='one\n\n# two'\nC=3",
    "A=1\nB=$A${A}\nA=2\nC=${A:-x}${UNSET:-y}",
    "SET=file\nA=$SET",
    "SET\nUNSET\nA=1\n",
    "A=pa$sword\nB=$$\nC=5$",
    'A=it\'s\nB=say "hi"\nC={"a": [1]}\nD=`x`',
    "A='it\\'s'\nB=\"\\0101\\q\"",
    "a.b=1\nc-d=2\ne[0]=3\n1f=4\nA=é日本",
    "\tA\t=\t1\t\nexport\tB=2\nexported=3\nexport=4",
    "A=1\u00a0\n\u00a0B=2\nC=\u00a03",
    "",
]
INVALID_ENV_FILES = ["A='open\nB=1", 'A="open', "A B=1", "A=${UNSET:?message}", "A=${OPEN", "[a b]\n"]
USES = "services: {app: {image: app, environment: [A, B, C, D, E, 'X=${A-none}']}}"
PROFILES = """\
services:
  always: {image: a, depends_on: {debug: {condition: service_started, required: false}}}
  debug: {image: a, profiles: [debug]}
  both: {image: a, profiles: [debug, test]}
  empty: {image: a, profiles: []}
  tools: {image: a, profiles: [tools], env_file: missing.env, depends_on: [both]}
"""


def interpolated(text: str) -> Case:
    return with_keys(f"environment: {{A: {json.dumps(text)}}}")


def env_file(text: str, form: str = "env_file: it.env") -> Case:
    files = {MAIN: f"services: {{app: {{image: app, {form}}}}}", "it.env": text}
    return Case(f"{form} with {text!r}", files, shell=SHELL)


def dotenv(text: str) -> Case:
    return Case(f".env with {text!r}", {MAIN: USES, ".env": text}, shell=SHELL)


def lookup_order() -> list[Case]:
    files = {MAIN: USES, ".env": "A=dot\nB=dot", "1.env": "A=one\nC=one", "2.env": "A=two\nD=$C$B"}
    both = "services: {app: {image: app, env_file: [1.env, 2.env], environment: {B: own, C: , E: }}}"
    nested = {f"sub/{MAIN}": USES, "sub/.env": "A=sub\nB=sub"}
    return [
        Case("the shell overrides .env", files, shell={"A": "shell", "B": ""}),
        Case("--env-file replaces .env", files, flags=("--env-file", "1.env")),
        Case("--env-file twice", files, flags=("--env-file", "1.env", "--env-file", "2.env")),
        Case("--env-file is missing", files, flags=("--env-file", "missing.env")).invalid(),
        Case("COMPOSE_ENV_FILES", files, shell={"COMPOSE_ENV_FILES": "1.env,2.env"}),
        Case(
            "--env-file overrides COMPOSE_ENV_FILES",
            files,
            flags=("--env-file", "1.env"),
            shell={"COMPOSE_ENV_FILES": "2.env"},
        ),
        Case("COMPOSE_DISABLE_ENV_FILE=1", files, shell={"COMPOSE_DISABLE_ENV_FILE": "1"}),
        Case("COMPOSE_DISABLE_ENV_FILE=t", files, shell={"COMPOSE_DISABLE_ENV_FILE": "t"}),
        Case("COMPOSE_DISABLE_ENV_FILE=false", files, shell={"COMPOSE_DISABLE_ENV_FILE": "false"}),
        Case("env_file, environment and .env", files | {MAIN: both}),
        Case(".env beside the file", nested, (f"sub/{MAIN}",)),
        Case(".env here and beside the file", nested | {".env": "A=here\nC=here"}, (f"sub/{MAIN}",)),
        Case(".env is a directory", {MAIN: USES, ".env/pyvenv.cfg": ""}),
    ]


def file_selection() -> list[Case]:
    def file(user: str) -> str:
        return f"services: {{app: {{image: app, user: {user}, volumes: ['./a:/{user}']}}}}"

    two = {"a.yml": file("a"), "sub/b.yml": file("b")}
    names = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"]
    return [
        *(Case(f"the default is {names[n]}", {it: file(it) for it in names[n:]}, ()) for n in range(len(names))),
        Case("an override file", {MAIN: file("a"), "compose.override.yml": "services: {app: {user: b}}"}, ()).differs(
            OVERRIDE_FILE, "User", "printed", "warning"
        ),
        Case("COMPOSE_FILE", two, (), shell={"COMPOSE_FILE": "a.yml:sub/b.yml"}),
        Case("COMPOSE_FILE in .env", two | {".env": "COMPOSE_FILE=sub/b.yml:a.yml"}, ()),
        Case(
            "COMPOSE_PATH_SEPARATOR", two, (), shell={"COMPOSE_FILE": "a.yml;sub/b.yml", "COMPOSE_PATH_SEPARATOR": ";"}
        ),
        Case("the flag overrides COMPOSE_FILE", two, ("a.yml",), shell={"COMPOSE_FILE": "sub/b.yml"}),
        Case("standard input", {}, ("-",), stdin=file("a")),
        Case("standard input and a file", two, ("a.yml", "-"), stdin=file("c")),
        Case("a missing file", {}, ("missing.yml",)).invalid(),
    ]


def profiles() -> list[Case]:
    base = Case("no profile", {MAIN: PROFILES})
    everything = {MAIN: PROFILES, "missing.env": ""}
    return [
        base,
        replace(base, name="one profile", flags=("--profile", "test")),
        replace(base, name="two profiles", flags=("--profile", "test", "--profile", "debug")),
        replace(base, name="an unknown profile", flags=("--profile", "other")),
        replace(base, name="COMPOSE_PROFILES", shell={"COMPOSE_PROFILES": "test, debug"}),
        replace(
            base,
            name="--profile and COMPOSE_PROFILES",
            flags=("--profile", "test"),
            shell={"COMPOSE_PROFILES": "debug"},
        ),
        Case("COMPOSE_PROFILES in .env", {MAIN: PROFILES, ".env": "COMPOSE_PROFILES=debug"}),
        Case(
            "an empty COMPOSE_PROFILES",
            {MAIN: PROFILES, ".env": "COMPOSE_PROFILES=debug"},
            shell={"COMPOSE_PROFILES": ""},
        ),
        Case("all profiles", everything, flags=("--profile", "*")),
        Case("a dependency is disabled", everything, flags=("--profile", "tools")).invalid(),
        Case("every service is disabled", {MAIN: "services: {a: {image: a, profiles: [a]}}"}).differs(
            STRICTER, "refused"
        ),
    ]


def cases() -> list[Case]:
    forms = (" ".join(f"[${{{name}{it}other}}]" for name in ("SET", "EMPTY", "UNSET")) for it in OPERATORS)
    return [
        *(interpolated(text) for text in (*forms, *TEXTS)),
        *(interpolated(text).invalid() for text in INVALID_TEXTS),
        *(with_keys(keys) for keys in TYPED),
        with_keys("environment: [$SET=1]"),
        *(make(text) for text in ENV_FILES for make in (env_file, dotenv)),
        *(env_file(text).invalid() for text in INVALID_ENV_FILES),
        *(env_file(text, "label_file: it.env") for text in ENV_FILES[:3]),
        env_file("A=$SET", "label_file: it.env").differs(SCALARS, "Labels", "unset variables"),
        env_file("A/B=1\nA$=1").differs(LENIENT, "accepted"),
        *(replace(with_keys(keys), print_flags=("--skip-interpolation",)) for keys in TYPED if "$UNSET" not in keys),
        env_file("A='$SET' # kept\n# comment\n B=\"\nSET\nUNSET\n", "env_file: [{path: it.env, format: raw}]"),
        env_file("A=1 \n", "env_file: [{path: it.env, format: raw}]").differs(STRICTER, "warning"),
        *lookup_order(),
        *file_selection(),
        *profiles(),
    ]
