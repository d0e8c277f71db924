//! `swarmr events`.

use std::fmt::Write as _;
use std::time::Duration;

use bytes::BytesMut;
use clap::Args;
use swarmr_api_types::Event;
use swarmr_api_types::event::DROPPED_HEADER;
use swarmr_client::{Streamed, api};
use swarmr_spec::Timestamp;

use crate::connect::context::{Context, filter, filters};
use crate::connect::scope::Scope;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::template::Template;
use crate::output::{Printable as _, SafeText, text};

/// Delay before resuming a stream that has dropped events.
const RESUME_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
#[command(
    after_help = "Shows events for services, tasks, nodes, networks, secrets, configs, alerts and the task containers \
    on every node, and all events of this node's engine. To resume without gaps, pass the time of the last event to \
    --since. Each engine retains its last 256 events; each manager retains the last 1,024 object events and 2,048 \
    task events since it started."
)]
pub(crate) struct EventsArgs {
    /// Show events since a time (2026-11-23T02:30:00Z or Unix seconds) or a duration ago (10m)
    #[arg(long, value_name = "INSTANT|DURATION")]
    since: Option<String>,
    /// Stop at a time or a duration ago, in the same formats as --since [default: run until
    /// interrupted]
    #[arg(long, value_name = "INSTANT|DURATION")]
    until: Option<String>,
    /// Filter events, such as type=task, service=web or event=die; may be repeated
    #[arg(short, long = "filter", value_name = "KEY=VALUE", value_parser = filter)]
    filters: Vec<(String, String)>,
    /// Output format: json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
}

/// The output format of events.
enum Style {
    Text,
    Json,
    Template(Template),
}

pub(crate) async fn run(context: &Context, args: EventsArgs) -> Result<(), Failure> {
    let style = match args.format.as_deref() {
        None | Some("") => Style::Text,
        Some("json" | "{{json .}}") => Style::Json,
        Some(template) => Style::Template(Template::parse(template)?),
    };
    let filters = filters(&context.scoped_filters(&args.filters).await?);
    let open = async |since: &Option<String>| {
        let mut query = vec![("tasks", "1")];
        for (key, value) in [
            ("since", since),
            ("until", &args.until),
            ("filters", &filters),
        ] {
            query.extend(value.as_deref().map(|value| (key, value)));
        }
        let request = api::system::events().query(&query);
        context.client.stream(&request.target()).await
    };
    let mut stream = open(&args.since).await?;
    if let Some(until) = stream.header(DROPPED_HEADER) {
        context.say(&format!(
            "Warning: some events up to {until} are no longer retained"
        ));
    }
    while let Some(cursor) = print(context, stream, &style).await? {
        context.say(&format!(
            "Warning: events were dropped, because they occurred faster than they were read; resuming with --since {cursor}"
        ));
        tokio::time::sleep(RESUME_DELAY).await;
        stream = open(&Some(cursor)).await?;
    }
    Ok(())
}

/// Prints events until the stream ends. If it has dropped events, returns the time to resume from.
async fn print(
    context: &Context,
    mut stream: Streamed,
    style: &Style,
) -> Result<Option<String>, Failure> {
    let mut pending = BytesMut::new();
    while let Some(bytes) = stream.next().await? {
        pending.extend_from_slice(&bytes);
        while let Some(end) = pending.iter().position(|byte| *byte == b'\n') {
            let line = pending.split_to(end + 1);
            let event = serde_json::from_slice::<Event>(&line).ok();
            if let Some(cursor) = event.as_ref().and_then(Event::cursor) {
                return Ok(Some(cursor.to_owned()));
            }
            if event.is_none_or(|event| is_in_scope(&event, &context.scope)) {
                context.print(&style.write(&line)?)?;
            }
        }
    }
    Ok(None)
}

/// With a namespace, only the events of its objects and of their tasks are shown.
fn is_in_scope(event: &Event, scope: &Scope) -> bool {
    let attributes = &event.actor.attributes;
    let name = match event.kind.as_str() {
        _ if scope.name().is_none() => return true,
        "task" | "container" => attributes.get("com.docker.swarm.service.name"),
        "volume" => Some(&event.actor.id),
        "service" | "network" | "secret" | "config" | "selector-service" | "network-policy" => {
            attributes.get("name")
        }
        "build" => {
            let namespace = attributes.get(swarmr_spec::namespace::NAME_LABEL);
            return namespace.map(String::as_str) == scope.name();
        }
        "namespace" => return attributes.get("name").map(String::as_str) == scope.name(),
        _ => None,
    };
    name.is_some_and(|name| scope.contains(name))
}

impl Style {
    fn write(&self, line: &[u8]) -> Result<SafeText, Failure> {
        let decode_error = |error| Failure::error(format!("cannot decode an event: {error}"));
        match self {
            Self::Text => serde_json::from_slice(line)
                .map(|event| format_event(&event).to_output())
                .map_err(decode_error),
            Self::Json => Ok(SafeText::exact(String::from_utf8_lossy(line))),
            Self::Template(template) => {
                let event: Data = serde_json::from_slice(line).map_err(decode_error)?;
                Ok(SafeText::exact(
                    template.render_object(&event, "Event")? + "\n",
                ))
            }
        }
    }
}

/// Formats an event as `TIME TYPE ACTION ID (key=value, …)`.
fn format_event(event: &Event) -> String {
    text(|text| {
        let at = Timestamp(event.time_nano);
        let id = &event.actor.id;
        write!(text, "{at} {} {} {id}", event.kind, event.action)?;
        let attributes = event.actor.attributes.iter();
        let attributes: Vec<String> = attributes
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        if !attributes.is_empty() {
            write!(text, " ({})", attributes.join(", "))?;
        }
        writeln!(text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: &[u8] = br#"{"status":"die","id":"c1","Type":"container","Action":"die","Actor":{"ID":"c1","Attributes":{"name":"web.1","exitCode":"1"}},"scope":"local","time":1795400838,"timeNano":1795400838500000000}
"#;

    #[test]
    fn events_are_written_as_dockers_client_writes_them() {
        let write = |style: Style| style.write(LINE).unwrap();
        assert_eq!(
            write(Style::Text),
            "2026-11-23T02:27:18.5Z container die c1 (exitCode=1, name=web.1)\n"
        );
        assert_eq!(write(Style::Json).as_bytes(), LINE);
        let template = "{{.Time}} {{.Status}} {{.Actor.Attributes.name}}";
        let template = Style::Template(Template::parse(template).unwrap());
        assert_eq!(write(template), "1795400838 die web.1\n");
    }
}
