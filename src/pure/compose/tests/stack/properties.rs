//! Property tests: no input makes the loader panic.

use proptest::prelude::*;
use swarmr_compose as stack;
use swarmr_compose::Content;

use super::{read, request, run_with_files};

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

fn assert_terminates(text: &str) {
    let from = |path: &str| {
        if path.ends_with("c.yml") {
            Content::Bytes(text.as_bytes().to_vec())
        } else {
            read(path)
        }
    };
    let request = request(&["c.yml"], &[]);
    let converted = run_with_files(&request, from, stack::convert);
    let one = run_with_files(&request, from, stack::compose);
    // What makes objects makes a file, too.
    assert!(converted.is_err() || one.is_ok(), "{text}");
}

proptest! {
    #[test]
    fn arbitrary_text_does_not_panic(text in "\\PC*|[a-z:\\- \\n\\[\\]{}&*!|>'\"#$]{0,60}") {
        assert_terminates(&text);
    }

    #[test]
    fn arbitrary_file_does_not_panic(text in lines()) {
        assert_terminates(&text);
    }

    /// A service with arbitrary content.
    #[test]
    fn arbitrary_service_does_not_panic(text in lines()) {
        let inner: String = text.lines().map(|line| format!("    {line}\n")).collect();
        assert_terminates(&format!("services:\n  web:\n    image: a\n{inner}"));
    }
}
