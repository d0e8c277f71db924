//! Checks the responses to bad input: the status or exit code, and whether the message names the
//! problem, the value received and the remedy.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use testhosts::{LocalNode, Output};

use super::helpers::{RESPONSE_TIMEOUT, text};

/// A command line that must be refused.
#[derive(Debug, Clone)]
pub(crate) struct BadCommand<'a> {
    pub(crate) words: Vec<&'a str>,
    pub(crate) code: i32,
    /// What standard error must mention.
    pub(crate) phrases: &'a [&'a str],
}

/// A request that must be refused.
#[derive(Debug, Clone)]
pub(crate) struct BadRequest<'a> {
    pub(crate) method: &'a str,
    pub(crate) path: String,
    pub(crate) body: Value,
    pub(crate) status: u16,
    /// What the message must mention.
    pub(crate) phrases: &'a [&'a str],
}

/// A mistake that can be made on the command line, through the API, or both.
#[derive(Debug, Clone)]
pub(crate) struct BadInput<'a> {
    what: &'a str,
    command: Option<BadCommand<'a>>,
    request: Option<BadRequest<'a>>,
}

/// `words` are separated by single spaces.
pub(crate) fn command<'a>(words: &'a str, code: i32, phrases: &'a [&'a str]) -> BadCommand<'a> {
    command_of(&words.split(' ').collect::<Vec<_>>(), code, phrases)
}

/// Like `command`, for arguments that may contain spaces or be empty.
pub(crate) fn command_of<'a>(
    words: &[&'a str],
    code: i32,
    phrases: &'a [&'a str],
) -> BadCommand<'a> {
    let words = words.to_vec();
    BadCommand {
        words,
        code,
        phrases,
    }
}

pub(crate) fn bad_input<'a>(
    what: &'a str,
    command: impl Into<Option<BadCommand<'a>>>,
    request: impl Into<Option<BadRequest<'a>>>,
) -> BadInput<'a> {
    BadInput {
        what,
        command: command.into(),
        request: request.into(),
    }
}

impl BadInput<'_> {
    pub(crate) fn verify(&self, node: &LocalNode) -> Result<()> {
        let command = self.command.as_ref().map(|it| it.verify(node));
        let request = self.request.as_ref().map(|it| it.verify(node));
        verify_all(command.into_iter().chain(request)).with_context(|| self.what.to_owned())
    }
}

pub(crate) fn request<'a>(
    method: &'a str,
    path: impl Into<String>,
    body: Value,
    status: u16,
    phrases: &'a [&'a str],
) -> BadRequest<'a> {
    BadRequest {
        method,
        path: path.into(),
        body,
        status,
        phrases,
    }
}

impl BadCommand<'_> {
    pub(crate) fn verify(&self, node: &LocalNode) -> Result<()> {
        let output = node.swarmr(&self.words)?;
        refused(&output, self.code, self.phrases)
    }
}

impl BadRequest<'_> {
    pub(crate) fn verify(&self, node: &LocalNode) -> Result<()> {
        // `null` means no body.
        let body = match &self.body {
            Value::Null => String::new(),
            Value::String(raw) => raw.clone(),
            json => json.to_string(),
        };
        let api = node.api().within(RESPONSE_TIMEOUT);
        let reply = api.send(self.method, &self.path, "application/json", body.as_bytes())?;
        let what = format!("{} {} {body:.300}", self.method, self.path);
        let output = reply.text();
        ensure!(
            reply.status == self.status,
            "{what}: status {}, not {}: {output}",
            reply.status,
            self.status
        );
        let json: Value = serde_json::from_slice(&reply.body)?;
        let message = text(&json, "/message");
        ensure_mentions(&what, &message, self.phrases)
    }
}

/// Checks that a command exited with `code`, printed no data, and mentioned `phrases` on standard
/// error.
pub(crate) fn refused(output: &Output, code: i32, phrases: &[&str]) -> Result<()> {
    ensure!(
        output.code == Some(code),
        "expected exit code {code}: {output}"
    );
    // `inspect` prints the list of what it found, as Docker's does.
    ensure!(
        ["", "[]\n"].contains(&output.stdout.as_str()),
        "diagnostics belong on standard error: {output}"
    );
    ensure!(!output.stderr.contains("panicked"), "{output}");
    ensure_mentions(&output.command, &output.stderr, phrases)
}

/// Collects all results and reports every failure.
pub(crate) fn verify_all(results: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let failures: Vec<String> = results
        .into_iter()
        .filter_map(Result::err)
        .map(|error| format!("{error:#}"))
        .collect();
    if !failures.is_empty() {
        bail!("{} failed:\n{}", failures.len(), failures.join("\n"));
    }
    Ok(())
}

fn ensure_mentions(what: &str, message: &str, phrases: &[&str]) -> Result<()> {
    let lower = message.to_lowercase();
    let missing: Vec<&&str> = phrases
        .iter()
        .filter(|word| !lower.contains(&word.to_lowercase()))
        .collect();
    ensure!(
        missing.is_empty(),
        "{what}: does not mention {missing:?}: {message}"
    );
    Ok(())
}
