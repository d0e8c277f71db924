//! Checks the rules of ARCHITECTURE.md that the compiler cannot: which dependencies a manifest may
//! list, the purity of the deciding crates, and the order of the subjects within a crate. Also checks
//! that every kind of stored key is documented.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The crates without I/O, clock, randomness or async code.
const PURE_CRATES: &[&str] = &[
    "msgpack",
    "template",
    "spec",
    "state",
    "compose",
    "plan",
    "protocol",
    "access",
    "metrics",
    "kube-model",
    "kube-lower",
    "kube-view",
];

/// The crates that serve or call the HTTP API.
const HTTP_API: &[&str] = &[
    "swarmr-api-types",
    "swarmr-client",
    "swarmr-control",
    "swarmr-docker-api",
    "swarmr-kube-api",
    "swarmr-ui",
];

/// What front ends reach only through a trait.
const BEHIND_CONTROL: &[&str] = &[
    "swarmr-plan",
    "swarmr-raft",
    "swarmr-agent",
    "swarmr-docker-api",
];

/// The subjects of each large crate, from the bottom up. A subject may use only those before it.
const SUBJECTS: &[(&str, &str)] = &[
    (
        "state",
        "encoding objects command audit store allocate apply assignment judge backup testing",
    ),
    (
        "plan",
        "clock searches nodes reconcile autopilot autoscale convergence error_rate release explain protection work_queue",
    ),
    (
        "agent",
        "backoff network_driver node task store logs network images usage volumes worker monitor handle session leave fuzzing",
    ),
    (
        "control",
        "clients compute node_metrics daemon snapshots backups coverage drills one_off certificates admission events request oidc status routes route_stats destinations volumes operations files references releases restores metrics webhooks background",
    ),
    (
        "docker-api",
        "http admit engine context handlers openapi server fuzzing",
    ),
    (
        "kube-api",
        "object error request queues parsed api auth token_secrets store pods service_pods webhooks handlers maintenance server fuzzing",
    ),
    (
        "cli",
        "output connect progress host commands args help man reference fuzzing main",
    ),
    (
        "daemon",
        "process storage host peers node lifecycle control fuzzing",
    ),
];

/// Names that pure code must not use.
const IMPURE: &[&str] = &[
    "tokio",
    "async fn",
    "std::fs",
    "std::net::Tcp",
    "std::net::Udp",
    "swarmr_raft",
    "swarmr_net",
    "HashMap",
    "HashSet",
    "SystemTime",
    "Instant::",
    "rand::",
    "std::env",
    "std::thread",
];

/// A map that cannot be iterated has no order that could vary.
const EXEMPT: &[(&str, &str)] = &[("src/pure/spec/by_id.rs", "HashMap")];

/// Returns whether a line has a name that starts with `begin`. The end of a longer name or the
/// start of a string literal does not count.
fn names(line: &str, begin: &str) -> bool {
    line.match_indices(begin).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        !before.is_some_and(|before| before.is_alphanumeric() || "_\"".contains(before))
    })
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The directories of `src` that hold crates.
const GROUPS: [&str; 5] = ["foundation", "pure", "kubernetes", "node", "interface"];

/// Returns the directory of a crate in `src`, relative to the root.
fn crate_directory(name: &str) -> String {
    let mut candidates = GROUPS.iter().map(|group| format!("src/{group}/{name}"));
    let found = candidates.find(|directory| root().join(directory).exists());
    found.unwrap_or_else(|| panic!("no group has the crate {name}"))
}

/// Returns `FILE:LINE: NAME` for each use of one of the names under a directory.
fn uses(directory: &str, banned: &[&str]) -> Vec<String> {
    let files = rust_files(&root().join(directory));
    assert!(
        !files.is_empty(),
        "{directory} has no code, so its rule checks nothing"
    );
    let mut found = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).unwrap();
        let is_exempt = |name| {
            EXEMPT
                .iter()
                .any(|(path, it)| file.ends_with(path) && *it == name)
        };
        for (number, line) in code_lines(&text) {
            for name in banned
                .iter()
                .filter(|name| names(line, name) && !is_exempt(**name))
            {
                found.push(format!("{}:{number}: {name}", file.display()));
            }
        }
    }
    found
}

/// Returns the dependencies of a crate in `src`, and those of the crates there that it depends on.
fn dependencies(name: &str) -> BTreeSet<String> {
    let manifest = root().join(crate_directory(name)).join("Cargo.toml");
    let manifest = fs::read_to_string(manifest).unwrap();
    let table = manifest
        .lines()
        .skip_while(|line| *line != "[dependencies]")
        .skip(1);
    let mut all = BTreeSet::new();
    for line in table.take_while(|line| !line.starts_with('[')) {
        let name = line.split(['.', ' ']).next().unwrap();
        if let Some(own) = name
            .strip_prefix("swarmr-")
            .filter(|own| !["net", "raft"].contains(own))
        {
            all.extend(dependencies(own));
        }
        all.insert(name.to_owned());
    }
    all
}

#[test]
fn crates_do_not_depend_on_higher_layers() {
    assert!(
        dependencies("plan").contains("swarmr-template"),
        "the manifests are not read"
    );
    let pure = PURE_CRATES
        .iter()
        .map(|name| (*name, &["tokio", "rand", "swarmr-net", "swarmr-raft"][..]));
    let others = [
        ("manager", HTTP_API),
        ("agent", HTTP_API),
        ("runtime-docker", HTTP_API),
        ("manager", &["swarmr-agent", "swarmr-runtime"]),
        ("agent", &["swarmr-plan", "swarmr-raft", "bollard"]),
        ("control", &["swarmr-docker-api", "swarmr-client"]),
        ("ui", BEHIND_CONTROL),
        ("kube-api", BEHIND_CONTROL),
        ("cli", BEHIND_CONTROL),
        ("cli", &["swarmr-control", "swarmr-net"]),
        ("volume", &["tokio"]),
    ];
    for (name, banned) in pure.chain(others) {
        let all = dependencies(name);
        let found: Vec<_> = banned.iter().filter(|it| all.contains(**it)).collect();
        assert!(found.is_empty(), "{name} depends on {found:?}");
    }
}

#[test]
fn pure_code_has_no_io_clock_or_random_order() {
    let crates = PURE_CRATES.iter().map(|name| crate_directory(name));
    let all = crates.chain(["src/interface/api-types/format", "net/src/gossip"].map(String::from));
    let found: Vec<_> = all.flat_map(|directory| uses(&directory, IMPURE)).collect();
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn front_ends_write_only_through_the_request_context() {
    let found = [
        "src/interface/builder",
        "src/interface/docker-api",
        "src/interface/engine-client",
        "src/kubernetes/kube-api",
        "src/interface/logs",
        "src/interface/ui",
    ]
    .map(|it| uses(it, &["control.propose("]))
    .concat();
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn modules_depend_only_on_lower_layers() {
    let mut found = Vec::new();
    for (name, order) in SUBJECTS {
        let directory = root().join(crate_directory(name));
        let order = Vec::from_iter(order.split(' '));
        for file in rust_files(&directory) {
            let relative = file.strip_prefix(&directory).unwrap().with_extension("");
            let subject = relative.iter().next().unwrap();
            if subject == "lib" {
                continue;
            }
            let rank = order.iter().position(|it| *it == subject);
            let rank = rank.unwrap_or_else(|| panic!("add {subject:?} of {name} to SUBJECTS"));
            let depth = relative.iter().filter(|part| *part != "mod").count();
            let text = fs::read_to_string(&file).unwrap();
            let code: String = code_lines(&text)
                .into_iter()
                .map(|(_, line)| line.trim())
                .collect();
            for prefix in ["crate::".to_owned(), "super::".repeat(depth)] {
                // What follows is one name, or a list of them in braces.
                let used =
                    code.split(&prefix)
                        .skip(1)
                        .flat_map(|rest| match rest.strip_prefix('{') {
                            Some(list) => list.split('}').next().unwrap().split(',').collect(),
                            None => vec![rest],
                        });
                for path in used {
                    let first = path
                        .trim()
                        .split(|it: char| !it.is_alphanumeric() && it != '_')
                        .next()
                        .unwrap();
                    if order[rank + 1..].contains(&first) {
                        found.push(format!("{} uses {first}", file.display()));
                    }
                }
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

/// The order of `SUBJECTS` covers types and functions, but a method of `State` needs no import.
#[test]
fn apply_calls_nothing_that_may_change() {
    /// It only decides whether assignments are computed again, which is not stored.
    const ALLOWED: &str = "is_interim_certificate";
    let directory = root().join(crate_directory("state"));
    let (_, order) = SUBJECTS.iter().find(|(name, _)| *name == "state").unwrap();
    let (frozen, may_change) = order.split_once(" apply ").unwrap();
    let files = |subjects: &str| -> Vec<(PathBuf, String)> {
        let subjects = subjects.split(' ');
        let files = subjects.flat_map(|subject| rust_files(&directory.join(subject)));
        files
            .map(|file| (file.clone(), fs::read_to_string(file).unwrap()))
            .collect()
    };
    let frozen = files(&format!("{frozen} apply"));
    let methods_in = |files: &[(PathBuf, String)]| -> BTreeSet<(String, String)> {
        files.iter().flat_map(|(_, text)| methods(text)).collect()
    };
    let frozen_methods = methods_in(&frozen);
    let mut banned = Vec::new();
    for (owner, name) in methods_in(&files(may_change)) {
        if owner != "State" || name == ALLOWED {
            continue;
        }
        // Where another type has a method of that name, only the receiver tells them apart.
        let is_shared = frozen_methods.iter().any(|(_, other)| *other == name);
        let receivers: &[&str] = if is_shared { &["self", "state"] } else { &[""] };
        banned.extend(receivers.iter().map(|it| format!("{it}.{name}(")));
        banned.push(format!("State::{name}"));
    }
    assert!(
        banned.contains(&".convergence(".to_owned()),
        "the methods are not read"
    );
    let mut found = Vec::new();
    for (file, text) in &frozen {
        let code = String::from_iter(code_lines(text).into_iter().map(|(_, line)| line.trim()));
        let calls = banned.iter().filter(|call| code.contains(*call));
        found.extend(calls.map(|call| format!("{}: {call}", file.display())));
    }
    assert!(
        found.is_empty(),
        "a log would replay differently once these change; see docs/design/compatibility.md:\n{}",
        found.join("\n")
    );
}

/// Returns the type and the name of each method that other modules can call.
fn methods(text: &str) -> Vec<(String, String)> {
    let name = |text: &str| text.split(['<', '(', ' ']).next().unwrap().to_owned();
    let mut owner = String::new();
    let mut methods = Vec::new();
    for (_, line) in code_lines(text) {
        if let Some((_, rest)) = line.split_once(' ').filter(|_| line.starts_with("impl")) {
            owner = name(rest);
        } else if let Some((_, rest)) = line
            .split_once(" fn ")
            .filter(|_| line.starts_with("    pub"))
        {
            methods.push((owner.clone(), name(rest)));
        }
    }
    methods
}

#[test]
fn no_type_of_openraft_is_in_a_public_signature_of_the_raft_crate() {
    let root = root().join("raft/src");
    let broken: Vec<String> = rust_files(&root)
        .iter()
        .flat_map(|file| {
            let text = fs::read_to_string(file).expect("a source file can be read");
            code_lines(&text)
                .into_iter()
                .filter(|(_, line)| {
                    line.trim_start().starts_with("pub ") && line.contains("openraft::")
                })
                .map(|(number, _)| format!("{}:{number}", file.display()))
                .collect::<Vec<_>>()
        })
        .collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn every_module_has_a_comment() {
    let root = root();
    let undocumented: Vec<String> = ["src", "raft/src", "net/src"]
        .iter()
        .flat_map(|folder| rust_files(&root.join(folder)))
        .filter(|file| {
            !fs::read_to_string(file)
                .expect("a source file can be read")
                .starts_with("//!")
        })
        .map(|file| file.display().to_string())
        .collect();
    assert!(
        undocumented.is_empty(),
        "no //! at the top of:\n{}",
        undocumented.join("\n")
    );
}

#[test]
fn paths_in_the_architecture_exist() {
    let text = fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let mut missing = Vec::new();
    for paragraph in text.split("\n\n") {
        let spans = Vec::from_iter(paragraph.split('`').skip(1).step_by(2));
        // A path is relative to the root, to a group, or to a crate that its paragraph names.
        let mut bases = vec![root().to_owned()];
        bases.extend(GROUPS.map(|group| root().join("src").join(group)));
        for directory in spans.iter().map(|span| root().join(span)) {
            if directory.join("Cargo.toml").exists() {
                bases.extend([directory.join("src"), directory]);
            }
        }
        let is_path = |span: &&str| span.ends_with(".rs") || span.ends_with('/');
        let paths = spans.into_iter().filter(is_path);
        missing.extend(paths.filter(|path| !bases.iter().any(|base| base.join(path).exists())));
    }
    assert_eq!(missing, [""; 0]);
}

#[test]
fn every_stored_key_is_in_the_table_of_credentials() {
    /// Fields that are named like keys, but are public, or only hold a listed field.
    const NOT_CREDENTIALS: &[&str] = &[
        "AssignedTunnel::keys",
        "CertificateChange::token",
        "Challenge::token",
        "Condition::exposed_keys",
        "Document::key",
        "Keyring::key_state",
        "Registry::credential",
        "RootChange::join_tokens",
        "StateDirectory::keyring",
        "WebhookSpec::authorization_secret",
    ];
    let design = fs::read_to_string(root().join("docs/design/security.md")).unwrap();
    let table = String::from_iter(design.lines().filter(|line| line.starts_with('|')));
    let mut files = vec![root().join("src/pure/spec/secret.rs")];
    files.extend(rust_files(&root().join("src/pure/state/objects")));
    files.extend(rust_files(&root().join("src/node/daemon/storage")));
    let fields = files
        .iter()
        .flat_map(|file| key_fields(&fs::read_to_string(file).unwrap()));
    let fields = Vec::from_iter(fields.filter(|it| !NOT_CREDENTIALS.contains(&it.as_str())));
    assert!(fields.contains(&"Authority::key_pem".to_owned()));
    let missing = Vec::from_iter(
        fields
            .iter()
            .filter(|it| !table.contains(&format!("`{it}`"))),
    );
    assert!(
        missing.is_empty(),
        "describe in docs/design/security.md how these are rotated and revoked: {missing:?}"
    );
}

/// Returns `Type::field` for each field whose name or type suggests key material.
fn key_fields(code: &str) -> Vec<String> {
    const WORDS: [&str; 5] = ["key", "token", "secret", "password", "credential"];
    let mut fields = Vec::new();
    let mut current_type = None;
    for (_, line) in code_lines(code) {
        let mut words = line
            .split_whitespace()
            .skip_while(|it| it.starts_with("pub"));
        match (words.next(), words.next(), current_type) {
            (Some("struct" | "enum"), name, _) if line.ends_with('{') => current_type = name,
            _ if line == "}" => current_type = None,
            (Some(field), Some(field_type), Some(name)) if field.ends_with(':') => {
                let is_key = WORDS.iter().any(|word| field.contains(word))
                    || ["Secret", "Key"].iter().any(|it| field_type.contains(it));
                if is_key {
                    fields.push(format!("{name}::{}", field.trim_end_matches(':')));
                }
            }
            _ => {}
        }
    }
    fields
}

/// A profile inherits the settings of single packages, and they win over its own default.
#[test]
fn release_files_inherit_no_unoptimised_package() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).expect("the manifest");
    let (_, profiles) = manifest.split_once("[profile.release]").expect("a profile");
    let (release, optimized) = profiles.split_once("[profile.optimized]").expect("another");
    let packages = release.lines().filter_map(|it| it.strip_suffix(" = 0"));
    let inherited = packages.filter(|key| !optimized.contains(&format!("\n{key} = ")));
    assert_eq!(Vec::from_iter(inherited), [""; 0]);
}

#[test]
fn every_mutant_still_applies() {
    let check = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/mutants"))
        .arg("--check")
        .output()
        .expect("the script runs");
    let stderr = String::from_utf8_lossy(&check.stderr);
    assert!(check.status.success(), "update these mutants:\n{stderr}");
}

/// Returns the lines outside comments and inline test modules, numbered from 1.
fn code_lines(text: &str) -> Vec<(usize, &str)> {
    let mut previous = "";
    let mut in_tests = false;
    let mut lines = Vec::new();
    for (index, line) in text.lines().enumerate() {
        in_tests |= previous == "#[cfg(test)]" && line.starts_with("mod ") && line.ends_with('{');
        if !in_tests && !line.trim_start().starts_with("//") {
            lines.push((index + 1, line));
        }
        in_tests &= line != "}";
        previous = line;
    }
    lines
}

#[test]
fn only_inline_test_modules_are_hidden_from_the_checks() {
    let text = "#[cfg(test)]
mod tests;
fn a() {}
#[cfg(test)]
mod more {
    fn b() {}
}
fn c() {}";
    let numbers: Vec<usize> = code_lines(text).iter().map(|(number, _)| *number).collect();
    assert_eq!(numbers, [1, 2, 3, 4, 8]);
}

fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        let Ok(entries) = fs::read_dir(&folder) else {
            continue;
        };
        for entry in entries.flatten() {
            let path = entry.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") && !is_test(&path)
            {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Returns whether a file contains only tests, which are exempt from the rules.
fn is_test(path: &Path) -> bool {
    path.file_stem()
        .is_some_and(|stem| stem == "tests" || stem.to_string_lossy().ends_with("_tests"))
        || path.components().any(|part| part.as_os_str() == "tests")
}
