//! Generates docs/cli.md from the clap definitions, and tests that the file is current.
//!
//! This reads the definitions instead of the rendered help, which depends on the terminal's width and
//! includes the values of environment variables.

use std::collections::BTreeMap;
use std::fmt::{Result, Write as _};

use clap::{Arg, ArgAction, Command, CommandFactory as _};
use test_support::golden_file;

use crate::args::Cli;
use crate::help::GROUPS;
use crate::output;

const BLESS: &str = "SWARMR_BLESS=1 cargo test -p swarmr-cli reference";
/// A repeated list of at least this many options becomes a link. Shorter ones are quicker to read in place.
const MIN_LINKED_OPTIONS: usize = 5;

fn markdown() -> String {
    let mut root = Cli::command().disable_help_subcommand(true);
    // This completes the usage lines and the number of values of each option.
    root.build();
    output::text(|text| write_reference(text, &root))
}

fn write_reference(text: &mut String, root: &Command) -> Result {
    writeln!(text, "# Command-line reference\n")?;
    writeln!(
        text,
        "This page is generated from the definitions behind `--help`. To update it, run `{BLESS}`.\n"
    )?;
    writeln!(text, "| Group | Commands |\n|---|---|")?;
    for (heading, names) in GROUPS {
        let links: Vec<String> = names
            .iter()
            .map(|name| format!("[{name}](#swarmr-{name})"))
            .collect();
        writeln!(text, "| {heading} | {} |", links.join(", "))?;
    }
    writeln!(text, "\n## Global options\n")?;
    write_usage(text, root)?;
    for (is_global, introduction) in [
        (true, "Anywhere on the command line"),
        (false, "Before the command"),
    ] {
        let options = documented(root).filter(|option| option.is_global_set() == is_global);
        write!(
            text,
            "\n{introduction}:\n\n{}",
            options.map(item).collect::<String>()
        )?;
    }
    write_after_help(text, root)?;
    let mut listed = BTreeMap::new();
    let names = GROUPS.iter().flat_map(|(_, names)| names.iter());
    for command in names.filter_map(|name| root.find_subcommand(*name)) {
        write_command(text, "swarmr", command, &mut listed)?;
    }
    Ok(())
}

/// Writes a command and its subcommands. `listed` maps each list of options to the first command that has it.
fn write_command(
    text: &mut String,
    parent: &str,
    command: &Command,
    listed: &mut BTreeMap<String, String>,
) -> Result {
    let path = format!("{parent} {}", command.get_name());
    let level = if parent == "swarmr" { "##" } else { "###" };
    let about = command.get_long_about().or(command.get_about());
    let about = about.map(ToString::to_string).unwrap_or_default();
    write!(
        text,
        "\n{level} {path}\n\n{}.",
        inline(about.trim_end_matches('.'))
    )?;
    writeln!(text, "\n")?;
    write_usage(text, command)?;
    for (heading, options) in sections(command) {
        let list: String = options.iter().copied().map(item).collect();
        let first = listed.entry(list.clone()).or_insert_with(|| path.clone());
        if *first != path && options.len() >= MIN_LINKED_OPTIONS {
            let heading = heading.unwrap_or("Options");
            let anchor = first.replace(' ', "-");
            writeln!(text, "\n**{heading}:** as for [`{first}`](#{anchor}).")?;
        } else if let Some(heading) = heading {
            write!(text, "\n**{heading}**\n\n{list}")?;
        } else {
            write!(text, "\n{list}")?;
        }
    }
    write_after_help(text, command)?;
    for subcommand in command.get_subcommands().filter(|it| !it.is_hide_set()) {
        write_command(text, &path, subcommand, listed)?;
    }
    Ok(())
}

fn write_usage(text: &mut String, command: &Command) -> Result {
    let usage = command.clone().render_usage().to_string();
    let lines: Vec<&str> = usage
        .trim_start_matches("Usage:")
        .trim()
        .lines()
        .map(str::trim)
        .collect();
    writeln!(text, "```text\n{}\n```", lines.join("\n"))
}

fn write_after_help(text: &mut String, command: &Command) -> Result {
    match command.get_after_help().map(ToString::to_string) {
        // Examples and tables depend on their line breaks.
        Some(help) if help.contains('\n') => writeln!(text, "\n```text\n{}\n```", help.trim_end()),
        Some(help) => writeln!(text, "\n{}", inline(&help)),
        None => Ok(()),
    }
}

/// Returns the visible arguments, except `--help`, which every command has.
fn documented(command: &Command) -> impl Iterator<Item = &Arg> {
    command
        .get_arguments()
        .filter(|it| !it.is_hide_set() && !matches!(it.get_action(), ArgAction::Help))
}

/// Groups a command's own arguments by heading, in the order of `--help`.
fn sections(command: &Command) -> Vec<(Option<&str>, Vec<&Arg>)> {
    let mut sections: Vec<(Option<&str>, Vec<&Arg>)> = vec![(None, Vec::new())];
    for argument in documented(command).filter(|it| !it.is_global_set()) {
        let heading = argument.get_help_heading();
        match sections.iter_mut().find(|(other, _)| *other == heading) {
            Some((_, arguments)) => arguments.push(argument),
            None => sections.push((heading, vec![argument])),
        }
    }
    sections.retain(|(_, arguments)| !arguments.is_empty());
    sections
}

/// Formats an argument as a list item.
fn item(argument: &Arg) -> String {
    let short = argument
        .get_short()
        .filter(|_| argument.get_long().is_some());
    let short = short.map(|short| format!("-{short}, ")).unwrap_or_default();
    let help = argument.get_long_help().or(argument.get_help());
    let mut parts: Vec<String> = help.iter().map(|help| inline(&help.to_string())).collect();
    // clap gives plain flags the default "false", which is not worth a mention.
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values: Vec<&str> = values
            .iter()
            .filter(|it| !it.is_hide_set())
            .map(|it| it.get_name())
            .collect();
        let defaults: Vec<_> = argument
            .get_default_values()
            .iter()
            .filter(|_| !argument.is_hide_default_value_set())
            .map(|it| it.to_string_lossy())
            .collect();
        for (label, value) in [
            ("values", values.join(", ")),
            ("default", defaults.join(", ")),
        ] {
            if !value.is_empty() {
                parts.push(format!("[{label}: {}]", inline(&value)));
            }
        }
    }
    parts.extend(
        argument
            .get_env()
            .map(|name| format!("[env: `{}`]", name.to_string_lossy())),
    );
    let colon = if parts.is_empty() { "" } else { ": " };
    format!("- `{short}{argument}`{colon}{}\n", parts.join(" "))
}

/// Joins the lines of a help text, and escapes what Markdown would interpret outside code spans.
fn inline(help: &str) -> String {
    let mut text = String::new();
    let mut in_code = false;
    for character in help
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .chars()
    {
        in_code ^= character == '`';
        if !in_code && matches!(character, '\\' | '*' | '<') {
            text.push('\\');
        }
        text.push(character);
    }
    text
}

#[test]
fn the_reference_is_current() {
    golden_file::assert_matches(
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/cli.md"),
        &markdown(),
    );
}

#[test]
fn the_reference_omits_hidden_commands_and_lists_global_options_once() {
    let text = markdown();
    assert!(text.contains("\n### swarmr service create\n"));
    assert!(text.contains("\nswarmr service update [OPTIONS] <SERVICE>\n"));
    assert_eq!(text.matches("- `--log-level ").count(), 1);
    for hidden in [
        "## swarmr man\n",
        "## swarmr dataplane\n",
        "## swarmr help\n",
        "- `--tlsverify",
    ] {
        assert!(!text.contains(hidden), "{hidden}");
    }
}

#[test]
fn markdown_in_help_texts_is_escaped() {
    assert_eq!(inline("*/5 *\n <a> `*`"), r"\*/5 \* \<a> `*`");
}
