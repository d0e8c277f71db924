"""The forms of `build`, compared by what `stack deploy --build` sends."""

from dataclasses import replace

from ..case import DEFINITIONS, FILES, MAIN, SHELL, Case, lines, with_keys

# Each file says where it is, and `marker` identifies a context.
SOURCES = {
    f"{directory}{name}": f"# {directory}{name}"
    for directory in ("", "src/", "part/", "part/src/")
    for name in ("Dockerfile", "prod.Dockerfile", "marker")
}

FORMS = lines("""
    build: .
    build: ./src/
    build: {}
    build: {context: src, dockerfile: prod.Dockerfile, target: app}
    build: {context: src, dockerfile: ../prod.Dockerfile}
    build: {dockerfile: src/prod.Dockerfile}
    build: {dockerfile_inline: "FROM ${SET}\\nRUN echo $$HOME"}
    build: https://git.example.com/shop.git#main:web
    build: {context: "git@git.example.com:shop.git", dockerfile: prod.Dockerfile}
    build: {args: [A=1, B=, SET, UNSET], labels: [a=1, b]}
    build: {args: {A: 1, B: true, SET: , UNSET: }, labels: {a: text}}
    build: {no_cache: true, pull: "${YES}"}
    build: {secrets: [key, {source: key, target: other}]} ;; secrets: [key]
    build: {platforms: [linux/arm64]}
    build: . ;; platform: linux/arm64
    build: {cache_from: [a], cache_to: [b], tags: [c], network: host, extra_hosts: ["a:10.0.0.1"]}
    build: {context: part, additional_contexts: {assets: src, tool: "docker-image://tool:1"}}
    build: {additional_contexts: [assets=./part/src, "docs=https://git.example.com/docs.git"]}
    build: {entitlements: [network.host], privileged: true, isolation: default}
    build: {shm_size: 1m, ulimits: {nofile: 10}, provenance: true, sbom: true}
""")

# What a second file adds to `build: {context: src, args: {A: 1, B: 2}}`.
OVERRIDES = lines("""
    {target: app, args: [B=3, C=4]}
    {additional_contexts: [assets=part]}
    part
    {args: !override {C: 4}}
    !reset null
""")


def with_sources(name: str, files: dict[str, str], *more: str) -> Case:
    return Case(name, {**FILES, **SOURCES, **files}, compose_files=(MAIN, *more), shell=SHELL)


def cases() -> list[Case]:
    base = "services: {app: {image: a, build: {context: src, args: {A: 1, B: 2}}}}"
    part = "services: {app: {build: src}, other: {build: {dockerfile: prod.Dockerfile}}}"
    extends = "services: {web: {extends: {file: part/compose.yml, service: app}}}"
    derived = "services: {app: {build: {additional_contexts: [base=service:base]}}, base: {build: src}}"
    return [
        *(replace(case, files={**case.files, **SOURCES}) for case in map(with_keys, FORMS)),
        *(
            with_sources(build, {MAIN: base, "over.yml": f"services:\n  app:\n    build: {build}"}, "over.yml")
            for build in OVERRIDES
        ),
        with_sources("no image", {MAIN: "services: {app: {build: .}}"}),
        with_sources("service as a context", {MAIN: derived}),
        # The recording server's socket stands in for the agent. Compose cannot print an entry with a path as JSON.
        replace(
            with_sources("ssh", {MAIN: "services: {app: {build: {ssh: [default]}}}"}),
            shell={**SHELL, "SSH_AUTH_SOCK": "socket"},
        ),
        with_sources("include", {MAIN: "include: [part/compose.yml]", "part/compose.yml": part}),
        with_sources("extends", {MAIN: extends, "part/compose.yml": part}),
        *(
            with_sources(build, {MAIN: f"{DEFINITIONS}services: {{app: {{build: {build}}}}}"}).invalid()
            for build in ("{unknown: 1}", "{dockerfile: a, dockerfile_inline: b}", "{secrets: [unknown]}", "[.]")
        ),
    ]
