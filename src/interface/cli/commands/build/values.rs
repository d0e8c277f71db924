//! The values of `--build-arg` and of a build's `--secret`.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

use swarmr_spec::config::Payload;

use crate::connect::input;
use crate::output::failure::Failure;

const SECRET_SYNTAX: &str = "expected id=ID,src=FILE or id=ID,env=VARIABLE";

/// `NAME=VALUE`, or `NAME` for the value in the client's environment.
#[derive(Debug, Clone)]
pub(crate) struct BuildArg {
    name: String,
    value: Option<String>,
}

pub(crate) fn build_arg(text: &str) -> Result<BuildArg, &'static str> {
    let mut parts = text.splitn(2, '=').map(str::to_owned);
    let name = parts.next().filter(|name| !name.is_empty());
    Ok(BuildArg {
        name: name.ok_or("expected NAME or NAME=VALUE")?,
        value: parts.next(),
    })
}

/// Omits the arguments whose variable is not set, so that the Dockerfile's default applies.
pub(crate) fn resolve_args(args: &[BuildArg]) -> BTreeMap<String, String> {
    let resolve = |arg: &BuildArg| {
        let value = arg.value.clone();
        let value = value.or_else(|| std::env::var(&arg.name).ok())?;
        Some((arg.name.clone(), value))
    };
    args.iter().filter_map(resolve).collect()
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SecretOption {
    id: String,
    source: SecretSource,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum SecretSource {
    File(PathBuf),
    Variable(String),
    /// The variable that is named like the secret, or else such a file.
    Either,
}

/// Parses the syntax of `docker build --secret`.
pub(crate) fn secret(text: &str) -> Result<SecretOption, &'static str> {
    let mut id = None;
    let mut path = None;
    let mut variable = None;
    let mut kind = None;
    for field in text.split(',') {
        let (key, value) = field.split_once('=').ok_or(SECRET_SYNTAX)?;
        let slot = match key {
            "id" => &mut id,
            "src" | "source" => &mut path,
            "env" => &mut variable,
            "type" => &mut kind,
            _ => return Err(SECRET_SYNTAX),
        };
        if value.is_empty() || slot.replace(value).is_some() {
            return Err(SECRET_SYNTAX);
        }
    }
    let id = id.ok_or(SECRET_SYNTAX)?;
    let source = match (kind, path, variable) {
        (None, None, None) => SecretSource::Either,
        (None | Some("file"), path, None) => SecretSource::File(path.unwrap_or(id).into()),
        (Some("env"), name, None) | (None | Some("env"), None, name) => {
            SecretSource::Variable(name.unwrap_or(id).to_owned())
        }
        _ => return Err(SECRET_SYNTAX),
    };
    Ok(SecretOption {
        id: id.to_owned(),
        source,
    })
}

pub(crate) fn read_secrets(secrets: &[SecretOption]) -> Result<BTreeMap<String, Payload>, Failure> {
    let read = |secret: &SecretOption| Ok((secret.id.clone(), Payload(secret.read()?.into())));
    secrets.iter().map(read).collect()
}

impl SecretOption {
    /// Returns the file that it may be read from.
    pub(crate) fn file(&self) -> Option<PathBuf> {
        match &self.source {
            SecretSource::File(path) => Some(path.clone()),
            SecretSource::Variable(_) => None,
            SecretSource::Either => Some(PathBuf::from(&self.id)),
        }
    }

    fn read(&self) -> Result<Vec<u8>, Failure> {
        let id = &self.id;
        let variable = |name: &str| std::env::var_os(name).map(|value| value.into_vec());
        let read = match &self.source {
            SecretSource::File(path) => File::open(path)
                .and_then(input::bytes)
                .map_err(|error| Failure::usage(format!("{}: {error}", path.display()))),
            SecretSource::Variable(name) => variable(name)
                .ok_or_else(|| Failure::usage(format!("the variable {name} is not set"))),
            SecretSource::Either => variable(id)
                .map_or_else(|| File::open(id).and_then(input::bytes), Ok)
                .map_err(|error| {
                    Failure::usage(format!("no variable has that name, and no file: {error}"))
                }),
        };
        read.map_err(|failure| failure.about(&format!("secret {id}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_use_dockers_syntax() {
        let variable = |name: &str| Some(SecretSource::Variable(name.to_owned()));
        for (text, expected) in [
            ("id=a,src=f", Some(SecretSource::File("f".into()))),
            ("type=file,id=a", Some(SecretSource::File("a".into()))),
            ("id=a,env=V", variable("V")),
            ("id=a,type=env,source=V", variable("V")),
            ("id=a,type=env", variable("a")),
            ("id=a", Some(SecretSource::Either)),
            ("a", None),
            ("src=f", None),
            ("id=a,src=f,env=V", None),
            ("id=a,type=ssh", None),
        ] {
            assert_eq!(secret(text).ok().map(|it| it.source), expected, "{text}");
        }
    }
}
