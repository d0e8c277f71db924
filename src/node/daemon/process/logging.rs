//! Logging to standard error, with per-module levels, in the journal's format when systemd reads
//! it.

use std::fmt;
use std::io::IsTerminal as _;

use anyhow::Context as _;
use swarmr_api_types::format::escape_controls;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Format, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::options::LogFormat;

/// Starts logging for the whole process. `RUST_LOG` overrides `--log-level`.
pub(crate) fn start(level: &str, format: LogFormat) -> anyhow::Result<()> {
    start_with(level, format, std::io::stderr)
}

/// Like [`start`], with a `writer` that leads to standard error.
pub(crate) fn start_with(
    level: &str,
    format: LogFormat,
    writer: impl for<'a> MakeWriter<'a> + Send + Sync + 'static,
) -> anyhow::Result<()> {
    let filter = match std::env::var("RUST_LOG") {
        Ok(levels) if !levels.is_empty() => EnvFilter::try_new(&levels).context("RUST_LOG")?,
        _ => EnvFilter::try_new(levels(level)).with_context(|| {
            format!("invalid --log-level {level:?}: expected a level, or MODULE=LEVEL,…")
        })?,
    };
    // tungstenite logs payloads, which include passwords typed into the web shell.
    let filter = filter.add_directive("tungstenite=off".parse()?);
    let registry = tracing_subscriber::registry().with(filter);
    let started = match format {
        LogFormat::Json => registry
            .with(tracing_subscriber::fmt::layer().json().with_writer(writer))
            .try_init(),
        LogFormat::Text if stderr_is_journal() => {
            let layer = tracing_subscriber::fmt::layer()
                .with_ansi(false)
                .fmt_fields(EscapedFields)
                .event_format(JournalLine)
                .with_writer(writer);
            registry.with(layer).try_init()
        }
        LogFormat::Text => {
            let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
            let layer = tracing_subscriber::fmt::layer()
                .with_ansi(colour)
                .fmt_fields(EscapedFields)
                .with_writer(writer);
            registry.with(layer).try_init()
        }
    };
    started.context("cannot start logging")
}

/// Returns whether standard error is connected to the systemd journal. Compares the device and
/// inode with `JOURNAL_STREAM`, because a process whose output is redirected still inherits that
/// variable.
fn stderr_is_journal() -> bool {
    let Ok(stream) = std::env::var("JOURNAL_STREAM") else {
        return false;
    };
    nix::sys::stat::fstat(std::io::stderr())
        .is_ok_and(|file| stream == format!("{}:{}", file.st_dev, file.st_ino))
}

/// Formats the message and fields of an event or span with control characters escaped, so that a
/// name or an error can neither forge a log line nor control the reader's terminal.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        // Every API request has a span, whose fields fit without a reallocation.
        let mut text = String::with_capacity(128);
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape_controls(&text))
    }
}

/// Formats a log line with a priority prefix, as in sd-daemon(3). The event's fields are included
/// in the message text, because `journalctl` shows only the text, and the fields identify the node
/// and the error.
struct JournalLine;

impl<S, N> FormatEvent<S, N> for JournalLine
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let priority = match *event.metadata().level() {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            Level::DEBUG | Level::TRACE => 7,
        };
        write!(writer, "<{priority}>")?;
        let text = Format::default().without_time().with_level(false);
        text.format_event(context, writer, event)
    }
}

/// Expands a plain `info` or `debug` to a filter that also quiets noisy libraries. openraft logs
/// every step at `info` and every failed heartbeat at `warn`, and the DNS server logs every query.
fn levels(text: &str) -> String {
    match text {
        "info" => "info,openraft=error,hickory_server=warn".to_owned(),
        "debug" => "debug,openraft=info,hickory_server=warn".to_owned(),

        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_for_the_journal_has_its_priority_and_its_fields() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = tracing_subscriber::fmt()
            .with_ansi(false)
            .event_format(JournalLine)
            .with_writer(file.reopen().unwrap());
        tracing::subscriber::with_default(lines.finish(), || {
            tracing::warn!(target: "agent", error = "no room", "not saved");
        });
        let written = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(written, "<4>agent: not saved error=\"no room\"\n");
    }

    #[test]
    fn messages_fields_and_spans_cannot_forge_a_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = tracing_subscriber::fmt()
            .with_ansi(false)
            .fmt_fields(EscapedFields)
            .event_format(JournalLine)
            .with_writer(file.reopen().unwrap());
        let name = "a\n<3>b\u{202e}";
        tracing::subscriber::with_default(lines.finish(), || {
            let _span = tracing::info_span!("task", %name).entered();
            tracing::warn!(target: "agent", error = %"\x1b[2J", "lost {name}");
        });
        assert_eq!(
            std::fs::read_to_string(file.path()).unwrap(),
            "<4>task{name=a\\n<3>b\\u{202e}}: agent: lost a\\n<3>b\\u{202e} error=\\u{1b}[2J\n"
        );
    }
}
