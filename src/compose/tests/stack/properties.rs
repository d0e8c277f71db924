//! Property tests: no input makes the loader panic.

use proptest::prelude::*;
use swarmr_compose as stack;
use swarmr_compose::Content;

use super::{read, request, settle};

/// Lines such as files are made of, put together at random.
fn lines() -> impl Strategy<Value = String> {
    let keys = prop::sample::select(vec![
        "services",
        "web",
        "image",
        "deploy",
        "ports",
        "volumes",
        "environment",
        "networks",
        "default",
        "secrets",
        "configs",
        "command",
        "healthcheck",
        "test",
        "extends",
        "depends_on",
        "include",
        "<<",
        "ulimits",
        "extra_hosts",
        "devices",
        "gpus",
        "x-swarmr",
        "labels",
        "env_file",
        "external",
        "name",
        "file",
        "update_config",
        "resources",
        "limits",
        "placement",
        "logging",
        "tmpfs",
        "profiles",
    ]);
    let values = prop::sample::select(vec![
        "",
        "a",
        "1",
        "-1",
        "true",
        "{}",
        "[]",
        "[a, b]",
        "{a: b}",
        "[{a: b}]",
        "{a: [b]}",
        "80:80",
        "/a:/b:ro",
        "${X:-a}",
        "${X",
        "$",
        "*a",
        "&a b",
        "&a {web: 1}",
        "!reset",
        "!override []",
        "|",
        "c.yml",
        "~",
        "'",
        "[{service: web}]",
        "{service: web, file: c.yml}",
        "10s",
        "\"\\u0000\"",
        "0440",
        "[[[]]]",
        "web",
    ]);
    let line = (0_usize..5, any::<bool>(), keys, values).prop_map(|(level, dash, key, value)| {
        let dash = if dash && level > 2 { "- " } else { "" };
        format!("{}{dash}{key}: {value}\n", "  ".repeat(level))
    });
    prop::collection::vec(line, 0..12).prop_map(|lines| lines.concat())
}

fn ends(text: &str) {
    let from = |path: &str| {
        if path.ends_with("c.yml") {
            Content::Bytes(text.as_bytes().to_vec())
        } else {
            read(path)
        }
    };
    let request = request(&["c.yml"], &[]);
    let made = settle(&request, from, stack::convert);
    let one = settle(&request, from, stack::compose);
    // What makes objects makes a file, too.
    assert!(made.is_err() || one.is_ok(), "{text}");
}

proptest! {
    #[test]
    fn any_text_has_an_answer(text in "\\PC*|[a-z:\\- \\n\\[\\]{}&*!|>'\"#$]{0,60}") {
        ends(&text);
    }

    #[test]
    fn any_file_has_an_answer(text in lines()) {
        ends(&text);
    }

    /// A service with arbitrary content.
    #[test]
    fn any_service_has_an_answer(text in lines()) {
        let inner: String = text.lines().map(|line| format!("    {line}\n")).collect();
        ends(&format!("services:\n  web:\n    image: a\n{inner}"));
    }
}
