//! Additions to clap's help and errors: the grouped command list and suggestions of `-add` flags.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory as _};

use crate::args::Cli;
use crate::output;

/// The headings of `swarmr --help`, each with its commands in display order.
pub(crate) const GROUPS: &[(&str, &[&str])] = &[
    (
        "Common commands",
        &[
            "init", "deploy", "ps", "logs", "exec", "rollback", "secret", "backup", "status", "ui",
        ],
    ),
    (
        "Workloads",
        &[
            "run",
            "build",
            "service",
            "stack",
            "route",
            "maintenance",
            "selector",
            "config",
            "network",
            "volume",
            "operation",
            "image",
            "registry",
        ],
    ),
    (
        "Cluster",
        &[
            "join",
            "leave",
            "node",
            "namespace",
            "update",
            "upgrade",
            "import",
        ],
    ),
    ("Monitoring", &["top", "events", "audit", "webhook", "op"]),
    (
        "Security",
        &[
            "join-token",
            "token",
            "client",
            "kubeconfig",
            "user",
            "oidc",
            "login",
            "ca",
            "unlock",
            "unlock-key",
        ],
    ),
    ("Recovery", &["restore", "recover"]),
    (
        "This host",
        &["daemon", "check", "info", "version", "uninstall"],
    ),
    ("Tools", &["completion", "openapi"]),
];

/// Returns the command tree, with the grouped command list in its help.
pub(crate) fn command() -> Command {
    let command = Cli::command();
    let template = template(&command);
    command.help_template(template)
}

/// Writes the command list into a help template, because clap has no headings for subcommands.
fn template(root: &Command) -> String {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let names = GROUPS.iter().flat_map(|(_, names)| names.iter());
    let width = names.map(|name| name.len()).max().unwrap_or(0);
    output::text(|text| {
        text.push_str("{about-with-newline}\n{usage-heading} {usage}\n");
        for (heading, names) in GROUPS {
            writeln!(text, "\n{header}{heading}:{header:#}")?;
            for command in names.iter().filter_map(|name| root.find_subcommand(*name)) {
                let name = command.get_name();
                let about = command
                    .get_about()
                    .map(ToString::to_string)
                    .unwrap_or_default();
                writeln!(text, "  {literal}{name:width$}{literal:#}  {about}")?;
            }
        }
        writeln!(
            text,
            "\nRun \"swarmr COMMAND --help\" for the options of a command."
        )?;
        write!(
            text,
            "\n{header}Options:{header:#}\n{{options}}{{after-help}}"
        )
    })
}

/// Makes the error for an unknown `--env` suggest `--env-add`, and likewise for every `-add` flag.
///
/// clap suggests the most similar name. That is `--env-rm`, which does the opposite of what was meant.
pub(crate) fn suggest_add_flag(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    if error.kind() != ErrorKind::UnknownArgument {
        return error;
    }
    let Some(ContextValue::String(unknown)) = error.get(ContextKind::InvalidArg) else {
        return error;
    };
    let mut root = Cli::command();
    // The usage of a subcommand includes its parents' names only after this.
    root.build();
    let mut parent = &root;
    let mut command = &root;
    for argument in arguments.iter().skip(1) {
        if let Some(subcommand) = command.find_subcommand(argument) {
            parent = command;
            command = subcommand;
        }
    }
    let Some(flag) = add_flag(parent, command, unknown) else {
        return error;
    };
    error.insert(ContextKind::SuggestedArg, ContextValue::String(flag));
    // clap's usage line and its other tips are based on its own guess.
    error.insert(
        ContextKind::Usage,
        ContextValue::StyledStr(command.clone().render_usage()),
    );
    error.remove(ContextKind::Suggested);
    error
}

/// Returns the `-add` flag of `command` that corresponds to `unknown`, if it has one.
fn add_flag(parent: &Command, command: &Command, unknown: &str) -> Option<String> {
    let name = match unknown.strip_prefix("--") {
        // `--env-file` has no counterpart of its own.
        Some(long) => long.trim_end_matches("-file"),
        // A short flag such as `-e` means what it means to `create`.
        None => {
            let short = unknown.strip_prefix('-')?.chars().next()?;
            let mut flags = parent.find_subcommand("create")?.get_arguments();
            flags
                .find(|flag| flag.get_short() == Some(short))?
                .get_long()?
        }
    };
    let add = format!("{name}-add");
    let exists = command
        .get_arguments()
        .any(|flag| flag.get_long() == Some(add.as_str()));
    exists.then(|| format!("--{add}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(line: &str) -> String {
        let arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let error = command().try_get_matches_from(&arguments).unwrap_err();
        suggest_add_flag(error, &arguments).to_string()
    }

    fn service_command(name: &str) -> Command {
        let root = command();
        root.find_subcommand("service")
            .unwrap()
            .find_subcommand(name)
            .unwrap()
            .clone()
    }

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let root = command();
        let visible = root
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        let mut visible: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS
            .iter()
            .flat_map(|(_, names)| names.iter().copied())
            .collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }

    #[test]
    fn help_lists_commands_under_headings() {
        let help = command().render_help().to_string();
        for text in [
            "\nCommon commands:\n  init  ",
            "\nWorkloads:\n  run  ",
            "\n  service      Manage services\n",
            "\n  ui  ",
            "--socket",
            "Exit codes:",
        ] {
            assert!(help.contains(text), "{text:?} is missing from {help}");
        }
        for text in ["Commands:", "\n  page ", "\n  man ", "\n  dataplane "] {
            assert!(!help.contains(text), "{text:?} is in {help}");
        }
    }

    #[test]
    fn other_spellings_work_and_are_not_shown() {
        for (line, help, hidden) in [
            ("swarm update --managers 3", "--help", "\n  swarm "),
            ("stack down shop", "stack --help", "alias"),
        ] {
            let line = format!("swarmr {line}");
            command().try_get_matches_from(line.split(' ')).unwrap();
            let text = error(&format!("swarmr {help}"));
            assert!(!text.contains(hidden), "{text}");
        }
    }

    /// A heading applies to all later flags, so a misplaced one would capture unrelated flags.
    #[test]
    fn service_flags_are_under_their_headings() {
        for (name, suffix) in [("create", ""), ("update", "-add")] {
            let command = service_command(name);
            for (long, heading) in [
                ("detach".to_owned(), None),
                ("replicas".to_owned(), None),
                (format!("env{suffix}"), Some("Container")),
                (format!("publish{suffix}"), Some("Networking")),
                (format!("constraint{suffix}"), Some("Placement")),
                ("restart-delay".to_owned(), Some("Restarts")),
                ("update-delay".to_owned(), Some("Updates and rollbacks")),
                ("log-driver".to_owned(), Some("Logging")),
            ] {
                let flag = command
                    .get_arguments()
                    .find(|flag| flag.get_long() == Some(long.as_str()));
                assert_eq!(flag.unwrap().get_help_heading(), heading, "{name} --{long}");
            }
        }
    }

    #[test]
    fn service_examples_parse() {
        for name in ["create", "update"] {
            let text = service_command(name).get_after_help().unwrap().to_string();
            let examples: Vec<&str> = text
                .lines()
                .filter(|line| line.starts_with("  swarmr "))
                .collect();
            assert!(examples.len() >= 3, "{text}");
            for example in examples {
                if let Err(error) = command().try_get_matches_from(example.split_whitespace()) {
                    panic!("{example}: {error}");
                }
            }
        }
    }

    #[test]
    fn run_shows_the_common_options_and_examples_that_parse() {
        let help = error("swarmr run --help");
        for text in ["--http <PORT>", "-m, --memory <BYTES>", "--cpus <CPUS>"] {
            assert!(help.contains(text), "{text:?} is missing from {help}");
        }
        for text in ["--blkio-weight", "--interactive"] {
            assert!(!help.contains(text), "{text:?} is in {help}");
        }
        let root = command();
        let text = root.find_subcommand("run").unwrap().get_after_help();
        let text = text.unwrap().to_string();
        let examples = text.lines().filter(|line| line.starts_with("  swarmr "));
        assert_eq!(examples.clone().count(), 4);
        for example in examples {
            if let Err(error) = command().try_get_matches_from(example.split_whitespace()) {
                panic!("{example}: {error}");
            }
        }
    }

    #[test]
    fn every_add_flag_is_suggested_for_its_stem() {
        let update = service_command("update");
        let longs = update.get_arguments().filter_map(clap::Arg::get_long);
        let stems: Vec<&str> = longs.filter_map(|long| long.strip_suffix("-add")).collect();
        assert!(stems.contains(&"env"), "{stems:?}");
        for stem in stems {
            let text = error(&format!("swarmr service update --{stem} A=1 web"));
            assert!(text.contains(&format!("'--{stem}-add'")), "{text}");
            assert!(
                text.contains("Usage: swarmr service update [OPTIONS] <SERVICE>"),
                "{text}"
            );
            assert!(!text.contains("-rm"), "{text}");
        }
    }

    #[test]
    fn other_spellings_and_commands_get_the_suggestion() {
        for (line, flag) in [
            ("swarmr service update web --env=A=1", "'--env-add'"),
            ("swarmr service update --env-file vars web", "'--env-add'"),
            ("swarmr service update -e A=1 web", "'--env-add'"),
            (
                "swarmr --socket /s service plan -p 80:80 web",
                "'--publish-add'",
            ),
            ("swarmr node update --label a=1 n1", "'--label-add'"),
            // Other mistakes keep clap's suggestion.
            ("swarmr service update --replica 3 web", "'--replicas'"),
        ] {
            let text = error(line);
            assert!(text.contains(flag), "{line}: {text}");
        }
    }

    #[test]
    fn commands_that_start_no_daemon_refuse_its_options() {
        let unused = [
            "--encrypt-in-user-space",
            "--node-generic-resource=ssd=1",
            "--node-device=gpu=/dev/gpu*",
            "--metrics=127.0.0.1:9323",
            "--traces=http://127.0.0.1:4318",
        ];
        for (name, starts_daemon) in [("uninstall", false), ("check", false), ("init", true)] {
            let help = error(&format!("swarmr {name} --help"));
            assert!(help.contains("--state-dir <DIR>"), "{help}");
            assert!(help.contains("--engine <"), "{help}");
            assert_eq!(
                help.contains("  --alongside-swarm"),
                name != "uninstall",
                "{help}"
            );
            for option in unused {
                let flag = option.split('=').next().unwrap();
                assert_eq!(help.contains(flag), starts_daemon, "{name} {flag}");
                let parsed = command().try_get_matches_from(["swarmr", name, option]);
                assert_eq!(parsed.is_ok(), starts_daemon, "{name} {flag}");
            }
        }
    }

    #[test]
    fn every_argument_has_a_description() {
        let mut commands = vec![command()];
        while let Some(command) = commands.pop() {
            for argument in command.get_arguments() {
                let name = command.get_name();
                let id = argument.get_id();
                assert!(argument.get_help().is_some(), "{name}: {id}");
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }
}
