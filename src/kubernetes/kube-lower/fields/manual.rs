//! The manual's page about fields, generated from the table.

use super::rule::{Rule, Type, Verdict, When};
use super::table::SECTIONS;

const INTRODUCTION: &str = "\
# Kubernetes fields

<!-- Generated from src/kubernetes/kube-lower/fields/table. Run SWARMR_BLESS=1 cargo test --package swarmr-kube-lower to update it. -->

Every field of an object that you can write through [the Kubernetes API](kubernetes.md) has one of three treatments:

| Treatment | Meaning |
|---|---|
| Acted on | It works as in Kubernetes, apart from the difference given here, or it only describes the object. |
| Warning | It is stored without its full effect. The client prints a warning, and `swarmr status` lists it. |
| Refused | The write fails with status 422 and names the field. Nothing is created. |

Values that a row does not mention are acted on, and a default value never causes a warning. A field that is not listed is refused.
The types are those that `kubectl explain` shows. Custom resources are stored as their definitions describe them.
";

/// Returns the text of `docs/kubernetes-fields.md`.
pub fn manual() -> String {
    let mut page = INTRODUCTION.to_owned();
    for (title, types) in SECTIONS {
        page += &format!("\n## {title}\n\n");
        page += "| Type | Fields | Values | Treatment | Details |\n|---|---|---|---|---|\n";
        page.extend(types.iter().flat_map(rows));
    }
    page
}

fn rows(known: &Type) -> Vec<String> {
    let name = known.name;
    let acted_on = code(known.acted_on.split_whitespace(), ", ");
    let plain = format!("| {name} | {acted_on} | | Acted on | |\n");
    let plain = (!acted_on.is_empty()).then_some(plain);
    let rules = known.rules.iter().map(|rule| row(name, rule));
    plain.into_iter().chain(rules).collect()
}

fn row(name: &str, rule: &Rule) -> String {
    let values = match rule.when {
        When::Set | When::Present | When::Changed => " ".to_owned(),
        When::Is(values) => format!(" {} ", code(values.iter().copied(), ", ")),
        When::IsNot(values) => format!(" not {} ", code(values.iter().copied(), " or ")),
        When::Entry(described, _) | When::Test(described, _) => format!(" {described} "),
    };
    let treatment = match rule.verdict {
        Verdict::Noted => "Acted on",
        Verdict::Warned => "Warning",
        Verdict::Refused => "Refused",
    };
    let (first, rest) = rule.why.split_at(1);
    let first = if rule.why.starts_with("swarmr") {
        first.to_owned()
    } else {
        first.to_uppercase()
    };
    let fields = code(rule.names(), ", ");
    format!("| {name} | {fields} |{values}| {treatment} | {first}{rest}. |\n")
}

fn code<'a>(words: impl Iterator<Item = &'a str>, separator: &str) -> String {
    Vec::from_iter(words.map(|it| format!("`{it}`"))).join(separator)
}
