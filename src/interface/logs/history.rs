//! `GET /swarmr/v1/logs`: the logs of a service or a stack, from the engines and from what the nodes
//! have retained.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _};
use hyper::StatusCode;
use regex_lite::Regex;
use swarmr_http_server::HandlerResult;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::instant::{instant, seconds};
use swarmr_http_server::logs::LogSubject;
use swarmr_http_server::query::Query;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::{Service, State};

use super::entry::{Entry, Origin};
use super::follow::follow;
use super::merge::{Log, incomplete, merge};
use super::retained::{self, Range, Scope};
use super::selection::Selection;
use super::source::{Extent, Missing, Reader, Source};
use super::{CONCURRENCY, LogRequest, check_streams};
use crate::context::LogContext;

pub(crate) async fn history(context: &LogContext, req: &BufferedRequest) -> HandlerResult {
    let query = &req.query;
    check_streams(query)?;
    let state = context.read().await?;
    let scope = read_scope(&state, query)?;
    let pattern = read_pattern(query)?;
    let now = context.control.now();
    let mut range = read_range(query, now)?;
    let selection = Selection::read(query)?;
    let services = services_in(&state, &scope);
    if let ([service], Some(name)) = (services.as_slice(), scope.services.first()) {
        let specs = service.specs.values().map(|spec| &**spec);
        selection.check(&format!("service {name}"), specs)?;
    }
    let tasks = services
        .iter()
        .flat_map(|service| state.tasks_of(service.id));
    let tasks = tasks.filter(|task| scope.has_revision_of(&state, task));
    let sources: Vec<Source> = tasks
        .flat_map(|task| Source::of_task(&state, task, &selection))
        .collect();

    let mut request = LogRequest::read(context, req, Vec::new(), selection);
    // Retained entries are always framed, even those of a terminal.
    request.style.is_raw = false;
    request.style.details = query.loose_flag("details");
    let follows = request.extent.follow && range.until.is_none_or(|until| until > now);
    if follows {
        range.until = Some(now);
    }
    let opened = open(context, &request.reader, sources, &scope, range).await;
    if services.is_empty() && opened.logs.is_empty() {
        return Err(not_found(&scope, &opened.missing));
    }
    let logs = opened
        .logs
        .into_iter()
        .map(|log| log.matching(pattern.clone()))
        .collect();
    if !follows {
        return Ok(
            request.stream_response(context, merge(logs, request.style, opened.missing).await)
        );
    }
    // A message from the daemon would make clients disconnect.
    let notice = (!opened.missing.is_empty()).then(|| Entry {
        origin: Origin::Errors,
        at: now.to_string().into(),
        ..incomplete(&opened.missing)
    });
    let notice = stream::iter(notice.map(|entry| request.style.write(&entry, "")));
    let past = merge(logs, request.style, Vec::new()).await;
    let future = follow_from(&request, &services, scope, pattern, now + Nanos(1));
    Ok(request.stream_response(context, past.chain(notice).chain(future)))
}

/// The logs to merge, and a description of each that could not be read.
#[derive(Default)]
pub(super) struct OpenLogs {
    pub(super) logs: Vec<Log>,
    pub(super) missing: Vec<String>,
}

/// Opens the logs of existing containers, and then finds the retained ones. In the opposite order, a
/// container that is removed in between would be missed.
pub(super) async fn open(
    context: &LogContext,
    reader: &Reader,
    sources: Vec<Source>,
    scope: &Scope,
    range: Range,
) -> OpenLogs {
    let extent = &Extent {
        since: range.since.map(seconds),
        until: range.until.map(seconds),
        tail: range.tail.map(|count| count.to_string()),
        follow: false,
    };
    let results = stream::iter(sources)
        .map(|source| async move { (reader.open(&source, extent).await, source) })
        .buffered(CONCURRENCY);
    let results: Vec<_> = results.collect().await;
    let containers = &reader.selection.containers;
    let mut listing = retained::Listing::default();
    if !reader.selection.previous {
        listing = retained::list(context, scope, containers).await;
    }
    let retained = listing
        .logs
        .iter()
        .map(|it| it.owner().container_id.clone());
    let mut retained: BTreeSet<String> = retained.collect();
    let mut opened = OpenLogs::default();
    for (result, source) in results {
        let container = source.container.to_string();
        match result {
            Ok(entries) => {
                retained.remove(&container);
                opened
                    .logs
                    .push(Log::new(source.name, source.details, entries));
            }
            Err(Missing::Unreadable(why)) if !retained.contains(&container) => {
                opened.missing.push(format!("{}: {why}", source.name));
            }
            Err(_) => {}
        }
    }
    for log in listing.logs {
        if retained.contains(&log.owner().container_id) {
            let start = log.first_at();
            let log = Log::new(log.name(), log.details(containers), log.entries(range));
            opened.logs.push(log.deferred_until(start));
        }
    }
    opened
        .missing
        .extend(listing.unreachable.iter().map(ToString::to_string));
    opened
}

fn follow_from(
    request: &LogRequest,
    services: &[&Arc<Service>],
    scope: Scope,
    pattern: Option<Regex>,
    since: Timestamp,
) -> BoxStream<'static, Bytes> {
    let extent = Extent {
        since: Some(seconds(since)),
        tail: None,
        ..request.extent.clone()
    };
    let logs = services.iter().map(|service| {
        let subject = LogSubject::Service(service.id);
        follow(subject, usize::MAX, request.reader.clone(), extent.clone()).boxed()
    });
    let control = request.reader.control.clone();
    let style = request.style;
    let chunks = stream::select_all(logs).filter_map(move |sourced| {
        let is_selected = sourced.entry.matches(pattern.as_ref())
            && scope.has_revision_of(&control.local_state(), &sourced.source.task);
        std::future::ready(
            is_selected.then(|| style.write(&sourced.entry, &sourced.source.details)),
        )
    });
    chunks.boxed()
}

fn services_in<'a>(state: &'a State, scope: &Scope) -> Vec<&'a Arc<Service>> {
    let is_included = |service: &&Arc<Service>| {
        scope.services.iter().any(|it| it == service.name())
            || scope
                .stacks
                .iter()
                .any(|it| service.spec.stack() == Some(it))
    };
    state.services().filter(is_included).collect()
}

fn read_scope(state: &State, query: &Query) -> Result<Scope, ApiError> {
    let parameter = |name| query.get(name).filter(|it| !it.is_empty());
    let revision = parameter("revision").map(|text| {
        text.parse::<u64>()
            .ok()
            .filter(|number| *number > 0)
            .ok_or_else(|| {
                ApiError::bad_request(format!(
                    "invalid revision {text:?}: expected a number from 1"
                ))
            })
    });
    let mut scope = Scope {
        revision: revision.transpose()?,
        ..Scope::default()
    };
    match (parameter("service"), parameter("stack")) {
        (Some(name), None) => {
            let service = state.find_service_named(name);
            let service = service.or_else(|| state.service(name.parse().ok()?).map(|it| &**it));
            let newest = service
                .and_then(|it| it.revisions.last())
                .map(|it| it.number);
            let name = service.map_or(name, |it| it.name());
            if let Some((requested, newest)) = scope.revision.zip(newest)
                && requested > newest
            {
                let why =
                    format!("service {name} has no revision {requested}: its newest is {newest}");
                return Err(ApiError::new(StatusCode::NOT_FOUND, why));
            }
            scope.services.push(name.to_owned());
        }
        (None, Some(_)) if scope.revision.is_some() => {
            return Err(ApiError::bad_request(
                "a stack has no revisions: choose one of its services",
            ));
        }
        (None, Some(name)) => scope.stacks.push(name.to_owned()),
        _ => {
            return Err(ApiError::bad_request(
                "exactly one of the parameters service and stack is required",
            ));
        }
    }
    Ok(scope)
}

fn read_pattern(query: &Query) -> Result<Option<Regex>, ApiError> {
    let pattern = query.get("grep").map(|text| {
        Regex::new(text).map_err(|error| {
            ApiError::bad_request(format!("invalid regular expression {text:?}: {error}"))
        })
    });
    pattern.transpose()
}

fn read_range(query: &Query, now: Timestamp) -> Result<Range, ApiError> {
    // As in Docker's API, 0 means no limit.
    let time = |name| {
        let text = query.get(name).filter(|it| !matches!(*it, "" | "0"));
        text.map(|text| instant(text, now)).transpose()
    };
    let tail = query
        .get("tail")
        .filter(|it| !matches!(*it, "" | "all"))
        .map(|text| {
            text.parse().map_err(|_| {
                ApiError::bad_request(format!(
                    "invalid tail {text:?}: expected a number of lines, or all"
                ))
            })
        });
    let except = match (query.loose_flag("stdout"), query.loose_flag("stderr")) {
        (false, _) => Some(Origin::Output),
        (_, false) => Some(Origin::Errors),
        _ => None,
    };
    Ok(Range {
        since: time("since")?,
        until: time("until")?,
        tail: tail.transpose()?,
        except,
    })
}

fn not_found(scope: &Scope, unreachable: &[String]) -> ApiError {
    let mut why = match scope.stacks.first() {
        Some(stack) => format!("no such stack: {stack}"),
        None => format!("no such service or task: {}", scope.services.join(", ")),
    };
    if !unreachable.is_empty() {
        why.push_str(&format!(
            "; if it was removed, its logs may be on a node that did not answer ({})",
            unreachable.join("; ")
        ));
    }
    ApiError::new(StatusCode::NOT_FOUND, why)
}
