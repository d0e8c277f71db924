//! Converts secrets, configs and the services' references to them.

use serde_json::Value;
use swarmr_spec::config::Payload;
use swarmr_spec::file::{FileKind, FileTarget};

use super::{Scope, StackFile};
use crate::fields::Fields;
use crate::node;

impl StackFile {
    /// Returns the generation of `name`: 1 for `s_key`, 7 for `s_key.7`. Returns `None` if `name` is
    /// not a generation of `base`.
    pub fn generation(name: &str, base: &str) -> Option<u64> {
        let rest = name.strip_prefix(base)?;
        if rest.is_empty() {
            return Some(1);
        }
        rest.strip_prefix('.')?
            .parse()
            .ok()
            .filter(|generation| *generation > 1)
    }

    /// Returns the names of which `name` is a generation: itself, and `s_key` for `s_key.7`.
    pub fn bases(name: &str) -> impl Iterator<Item = &str> {
        let shorter = name.rsplit_once('.').map(|(base, _)| base);
        let shorter = shorter.filter(|base| Self::generation(name, base).is_some());
        std::iter::once(name).chain(shorter)
    }
}

/// One entry of the top-level `secrets` or `configs`.
pub(super) fn definition(scope: &Scope<'_>, name: &str, mut fields: Fields<'_>) -> StackFile {
    let at = fields.at().to_owned();
    let place = fields.place().clone();
    let external = fields.boolean("external").unwrap_or(false);
    let explicit_name = fields.text("name");
    let mut sources = Vec::new();
    if let Some(path) = fields.text("file") {
        let payload = scope.file_set.payload(&path, &place, &at, scope.findings);
        sources.push(payload.unwrap_or_default());
    }
    if let Some(content) = fields.text("content") {
        sources.push(Payload(content.into()));
    }
    if let Some(variable) = fields.text("environment") {
        let value = scope.contents.get(&at).map(String::as_str);
        if value.is_none() {
            fields.error(format!("the variable {variable} is not set"));
        }
        sources.push(Payload(value.unwrap_or_default().to_owned().into()));
    }
    let file = StackFile {
        name: explicit_name.unwrap_or_else(|| {
            if external {
                name.to_owned()
            } else {
                scope.scoped(name)
            }
        }),
        labels: scope.with_stack_label(fields.pairs("labels")),
        external,
        driver: fields.text("driver"),
        driver_opts: fields.pairs("driver_opts"),
        template_driver: fields.text("template_driver"),
        data: sources.first().filter(|_| !external).cloned(),
    };
    let source_count = sources.len() + usize::from(external) + usize::from(file.driver.is_some());
    if source_count != 1 {
        let message =
            "expected exactly one of file, content, environment, external: true and driver";
        fields.error(format!("{message}, got {source_count}"));
    }
    fields.end();
    file
}

/// Converts a service's `secrets` or `configs` to the API's format, without IDs, which only the
/// daemon knows.
pub(super) fn references(
    scope: &Scope<'_>,
    kind: FileKind,
    service: &mut Fields<'_>,
) -> Vec<Value> {
    let (key, known) = match kind {
        FileKind::Secret => ("secrets", &scope.secrets),
        FileKind::Config => ("configs", &scope.configs),
    };
    let mut references = Vec::new();
    for mut fields in service.maps(key) {
        let source = fields.text("source").unwrap_or_default();
        let target = fields.text("target").unwrap_or_else(|| source.clone());
        let uid = fields.text("uid");
        let gid = fields.text("gid");
        let mode = file_mode(&mut fields);
        match known.get(&source) {
            Some(file) => {
                let target = FileTarget {
                    name: &target,
                    uid: uid.as_deref().unwrap_or("0"),
                    gid: gid.as_deref().unwrap_or("0"),
                    mode: mode.unwrap_or(0o444),
                };
                references.push(kind.reference("", &file.name, &target));
            }
            None => fields.error(format!(
                "{source:?} is not defined in the top-level \"{key}\": define it there, as external if it \
                 already exists"
            )),
        }
        fields.end();
    }
    // Sort by name, as Docker's client does, so that both clients produce the same spec.
    references.sort_by_cached_key(|reference| kind.name_in(reference).map(str::to_owned));
    references
}

/// Parses the `mode` key. A quoted string is octal, as in Compose. A number is decimal unless it
/// has YAML's octal prefix.
pub(super) fn file_mode(fields: &mut Fields<'_>) -> Option<u32> {
    let is_string = matches!(
        fields.peek("mode").map(|it| &it.value),
        Some(node::Value::Text { quoted: true, .. })
    );
    let (mode, is_ambiguous) = fields.parsed("mode", |text| {
        let octal = is_string.then(|| mode(&format!("0{text}"))).flatten();
        let invalid = || format!("expected an octal mode such as 0440, got {text:?}");
        octal.or_else(|| mode(text)).ok_or_else(invalid)
    })?;
    if is_ambiguous {
        fields.warn(format!(
            "a number without a leading zero is decimal: the mode is {mode:04o}"
        ));
    }
    Some(mode)
}

/// Parses a file mode. Also returns whether it is a decimal number that was probably meant as
/// octal. In YAML, octal numbers begin with `0` or `0o`.
fn mode(text: &str) -> Option<(u32, bool)> {
    let octal = text.strip_prefix("0o").or_else(|| text.strip_prefix('0'));
    let (mode, is_ambiguous) = match octal {
        Some("") => (0, false),
        Some(digits) => (u32::from_str_radix(digits, 8).ok()?, false),
        None => {
            let looks_octal =
                text.len() >= 3 && text.bytes().all(|byte| (b'0'..b'8').contains(&byte));
            let usual = [
                256, 288, 292, 384, 400, 416, 420, 432, 436, 438, 448, 493, 511, 1016, 1023,
            ];
            let mode = text.parse().ok()?;
            (mode, looks_octal && !usual.contains(&mode))
        }
    };
    (mode <= 0o7777).then_some((mode, is_ambiguous))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generation_suffix_starts_at_two() {
        for (name, expected) in [
            ("s_key", Some(1)),
            ("s_key.2", Some(2)),
            ("s_key.10", Some(10)),
            ("s_key.1", None),
            ("s_key.x", None),
            ("s_keys", None),
            ("other", None),
        ] {
            assert_eq!(StackFile::generation(name, "s_key"), expected, "{name}");
            let has_base = StackFile::bases(name).any(|base| base == "s_key");
            assert_eq!(has_base, expected.is_some(), "{name}");
        }
    }

    #[test]
    fn modes_are_octal_when_marked() {
        for (text, expected) in [
            ("0440", Some((0o440, false))),
            ("0o440", Some((0o440, false))),
            ("288", Some((0o440, false))),
            ("440", Some((440, true))),
            ("0", Some((0, false))),
            ("0999", None),
            ("99999", None),
            ("rw", None),
        ] {
            assert_eq!(mode(text), expected, "{text}");
        }
    }
}
