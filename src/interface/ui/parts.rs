//! Building blocks of views.

use std::sync::Arc;

use maud::{Html, html};
use swarmr_api_types::format::task::readiness;
use swarmr_api_types::format::{age, short_id, word};
use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::uri::encode;
use swarmr_compose::NAMESPACE;
use swarmr_http_server::PAGE;
use swarmr_spec::Timestamp;
use swarmr_spec::release::{ReleaseFile, ReleaseSource};
use swarmr_spec::service::Labels;
use swarmr_state::objects::rejected::Kind;
use swarmr_state::objects::task::TaskState;
use swarmr_state::{FindError, Named as _, Network, Node, Service, State, Task};

use crate::context::ViewContext;

/// Number of items that a short list shows. The rest are only counted.
const MAX_LIST_ITEMS: usize = 30;

/// A rendered view.
#[derive(Debug)]
pub(crate) struct RenderedView {
    pub(crate) title: String,
    /// CSS class for the layout of the parts. Empty if they are stacked vertically.
    pub(crate) layout_class: &'static str,
    /// Controls above the parts. They are never replaced, because the user may be typing there.
    pub(crate) tools: Html,
    pub(crate) parts: Vec<Part>,
    /// The streaming list below the parts, if the view has one.
    pub(crate) feed: Option<Html>,
}

/// A part of a view, which is replaced as a whole when it changes. Its ID is unique within the
/// view.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) id: String,
    pub(crate) markup: Html,
}

impl RenderedView {
    pub(crate) fn new(title: impl Into<String>, parts: Vec<Part>) -> Self {
        Self {
            title: title.into(),
            layout_class: "",
            tools: Html::default(),
            parts,
            feed: None,
        }
    }
}

impl Part {
    /// Creates a part without a heading or a frame.
    pub(crate) fn plain(id: &str, body: Html) -> Self {
        Self {
            id: id.to_owned(),
            markup: html! { div id=(id) { (body) } },
        }
    }

    /// Creates a section with a heading. Without a body it is hidden but present, so that an update
    /// can fill it.
    pub(crate) fn section(id: &str, heading: &str, body: Option<Html>) -> Self {
        let markup = match body {
            None => html! { section id=(id) hidden {} },
            Some(body) => html! {
                section id=(id) aria-labelledby={ (id) "-heading" } {
                    h2 id={ (id) "-heading" } { (heading) }
                    (body)
                }
            },
        };
        Self {
            id: id.to_owned(),
            markup,
        }
    }
}

/// The tone of a status, which selects its colour. A word and a preceding symbol always convey the
/// same information.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    /// In progress.
    Busy,
    Bad,
    /// Finished or inactive.
    Idle,
}

impl Tone {
    pub(crate) const fn of(state: TaskState) -> Self {
        match state {
            TaskState::Running => Self::Good,
            TaskState::Failed | TaskState::Rejected => Self::Bad,
            TaskState::Complete | TaskState::Shutdown | TaskState::Orphaned => Self::Idle,
            TaskState::New
            | TaskState::Pending
            | TaskState::Assigned
            | TaskState::Accepted
            | TaskState::Preparing
            | TaskState::Ready
            | TaskState::Starting => Self::Busy,
        }
    }

    /// Returns the CSS class.
    pub(crate) const fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Busy => "busy",
            Self::Bad => "bad",
            Self::Idle => "idle",
        }
    }
}

pub(crate) fn state(tone: Tone, label: &str) -> Html {
    html! { span.state.(tone.class()) { (label) } }
}

/// Renders a task's state.
pub(crate) fn task_state(task: &Task) -> Html {
    if is_unready(task) {
        state(Tone::Busy, "running, not ready")
    } else if task.is_paused() {
        state(Tone::Idle, "paused")
    } else {
        state(Tone::of(task.status.state), &word(&task.status.state))
    }
}

/// Returns whether a task runs, but gets no traffic because it is not ready.
pub(crate) fn is_unready(task: &Task) -> bool {
    task.status.state == TaskState::Running && !task.is_ready()
}

/// Renders why a task is not ready, how often its containers have restarted, and its preemption.
pub(crate) fn task_remarks(task: &Task, state: &State) -> Html {
    if task.preempted_by.is_none() && task.detail().is_none() {
        return Html::default();
    }
    let shown = swarmr_api_types::task::render(task, state);
    let preempted = shown.swarmr.as_ref().filter(|it| it.preempted);
    let restarts = usize::try_from(shown.restarts()).unwrap_or(usize::MAX);
    html! {
        @if let Some(reason) = shown.not_ready_reason() { p.next { "Not ready: " (reason) } }
        @if shown.containers().len() > 1 && !task.has_ended() {
            p.next { (readiness(&shown)) " containers ready" }
        }
        @if restarts > 0 { p.next { (count(restarts, "restart")) " in place" } }
        @if let Some(it) = preempted {
            p.next {
                "Preempted by "
                @if it.preempted_by.is_empty() { "a task of higher priority" } @else { (service_link(&it.preempted_by)) }
            }
        }
    }
}

/// Renders a link to the namespace of the object `name`, if the cluster has namespaces.
pub(crate) fn namespace_link(state: &State, name: &str) -> Html {
    let namespace = state.has_namespaces().then(|| state.namespace_of(name));
    links(namespace, ObjectKind::Namespace.path())
}

pub(crate) fn not_found(kind: ObjectKind, name: &str) -> String {
    format!("{} {name} not found", kind.noun())
}

pub(crate) fn labels(labels: &Labels) -> Html {
    let labels = labels.iter().map(|(key, value)| format!("{key}={value}"));
    html! { (labels.collect::<Vec<_>>().join(", ")) }
}

/// Renders a message that was written for a terminal, with what it has between backticks as code.
pub(crate) fn message(text: &impl ToString) -> Html {
    let text = text.to_string();
    let is_paired = text.matches('`').count().is_multiple_of(2);
    html! {
        @if is_paired {
            @for (index, piece) in text.split('`').enumerate() {
                @if index.is_multiple_of(2) { (piece) } @else { code { (piece) } }
            }
        } @else { (text) }
    }
}

/// Renders how long ago a time was.
pub(crate) fn ago(then: Timestamp, now: Timestamp) -> Html {
    html! { time datetime=(then.whole_seconds()) { (age::ago(then, now)) } }
}

/// Renders the time until an expiry, or since it.
pub(crate) fn until(then: Timestamp, now: Timestamp) -> Html {
    if then <= now {
        return html! { "expired " (ago(then, now)) };
    }
    let left = age::in_words(then - now).to_lowercase();
    html! { "for " time datetime=(then.whole_seconds()) { (left) } }
}

/// Builds a path within the web UI.
pub(crate) fn path(parts: &[&str]) -> String {
    let parts = parts.iter().map(|part| format!("/{}", encode(part)));
    std::iter::once(PAGE.to_owned()).chain(parts).collect()
}

pub(crate) fn service_link(name: &str) -> Html {
    html! { a href=(path(&["services", name])) { (name) } }
}

pub(crate) fn node_link(node: &Node) -> Html {
    html! { a href=(path(&["nodes", &node.id.to_string()])) { (node.name_text()) } }
}

pub(crate) fn task_link(task: &Task, label: &str) -> Html {
    html! { a href=(path(&["tasks", &task.id.to_string()])) { (label) } }
}

pub(crate) fn network_link(network: &Network) -> Html {
    html! { a href=(path(&["networks", network.name()])) { (network.name()) } }
}

pub(crate) fn volume_link(name: &str) -> Html {
    html! { a href=(path(&["volumes", name])) { (name) } }
}

/// It has a third segment, because a stack may be named `deploy`, as the form is.
pub(crate) fn stack_path(stack: &str) -> String {
    path(&["stacks", stack, "overview"])
}

/// Returns the path of the page that restores a snapshot. Without an ID, the user chooses there.
pub(crate) fn restore_path(stack: &str, snapshot: &str) -> String {
    format!(
        "{}?id={}",
        path(&["stacks", stack, "restore"]),
        encode(snapshot)
    )
}

pub(crate) fn logs_path(sources: &str) -> String {
    format!("{}?of={}", path(&["logs"]), encode(sources))
}

pub(crate) fn releases_path(stack: &str) -> String {
    path(&["stacks", stack, "releases"])
}

pub(crate) fn release_link(stack: &str, number: u64, label: &str) -> Html {
    html! { a href={ (releases_path(stack)) "/" (number) } { (label) } }
}

/// Returns the path of a release's file, relative to its project if it is inside it.
pub(crate) fn file_name<'a>(source: &ReleaseSource, file: &'a ReleaseFile) -> &'a str {
    let directory = format!("{}/", source.directory.trim_end_matches('/'));
    match file.path.as_str() {
        "-" => "Standard input",
        path => path.strip_prefix(&directory).unwrap_or(path),
    }
}

/// Renders a route's host and path, as a link to the host's view.
pub(crate) fn route_link(host: &str, prefix: &str) -> Html {
    html! { a href=(path(&["routes", host])) { (host) @if prefix != "/" { (prefix) } } }
}

/// Checks that a volume is bound, or that a node has it.
pub(crate) fn find_volume<'a>(state: &State, name: &'a str) -> Result<&'a str, FindError> {
    let exists = state.volume(name).is_some() || state.volume_copies(name).next().is_some();
    exists.then_some(name).ok_or_else(|| FindError::NotFound {
        kind: Kind::Volume,
        text: name.to_owned(),
    })
}

/// Shortens each image digest in a text to twelve digits.
pub(crate) fn short_digests(text: &str) -> String {
    let mut pieces = text.split("@sha256:");
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |text, piece| {
        let rest = piece.trim_start_matches(|it: char| it.is_ascii_hexdigit());
        let digest = short_id(&piece[..piece.len() - rest.len()]);
        format!("{text}@{digest}{rest}")
    })
}

/// Renders a table's column headings.
pub(crate) fn head(columns: &[&str]) -> Html {
    html! { thead { tr { @for name in columns { th scope="col" { (name) } } } } }
}

/// Returns a service's stack, or an empty string.
pub(crate) fn stack_of(service: &Service) -> &str {
    let stack = service.spec.labels.get(NAMESPACE);
    stack.map_or("", String::as_str)
}

/// Returns `web.1`, or `web` for a task of a global service, which has one on each node.
pub(crate) fn task_name(task: &Task, state: &State) -> String {
    let service = state.service(task.service);
    let service = service.map_or_else(|| task.service.to_string(), |it| it.name().to_owned());
    match task.slot.number() {
        Some(number) => format!("{service}.{number}"),
        None => service,
    }
}

/// Finds the current task of a slot by a name such as `web.1`.
pub(crate) fn find_task_by_slot<'a>(state: &'a State, name: &str) -> Option<&'a Arc<Task>> {
    let (service, slot) = name.rsplit_once('.')?;
    let service = state.find_service(service).ok()?;
    let number: u64 = slot.parse().ok()?;
    let tasks = state.tasks_of(service.id);
    let of_slot = tasks.filter(|task| task.slot.number() == Some(number));
    of_slot.max_by_key(|task| (task.is_wanted(), task.meta.created_at))
}

/// Renders a list that the script appends to. `label` is its accessible name.
pub(crate) fn feed_list(label: &str, lines: impl IntoIterator<Item = Html>) -> Html {
    // `tabindex` lets keyboard users scroll it.
    html! { ol #feed tabindex="0" aria-label=(label) { @for line in lines { (line) } } }
}

/// Renders comma-separated links to the named objects of one type.
pub(crate) fn links<'a>(names: impl IntoIterator<Item = &'a str>, kind: &str) -> Html {
    html! {
        @for (index, name) in names.into_iter().enumerate() {
            @if index > 0 { ", " }
            a href=(path(&[kind, name])) { (name) }
        }
    }
}

/// Renders a description list, omitting empty values.
pub(crate) fn facts(facts: &[(&str, Html)]) -> Html {
    html! {
        dl.facts {
            @for (name, value) in facts.iter().filter(|(_, value)| !is_empty(value)) {
                div { dt { (name) } dd { (value) } }
            }
        }
    }
}

/// Renders comma-separated items, such as ports or addresses, without line breaks inside an item.
pub(crate) fn unbroken(items: &str) -> Html {
    let items = items.split(", ").filter(|item| !item.is_empty());
    html! {
        @for (index, item) in items.enumerate() {
            @if index > 0 { ", " }
            span.unbroken { (item) }
        }
    }
}

/// Renders the placeholder for an empty list, with the commands that create such an object.
pub(crate) fn empty_state(commands: &[&str]) -> Html {
    html! {
        p {
            "None yet. Create one with "
            @for (index, command) in commands.iter().enumerate() {
                @if index > 0 { " or " }
                code { (command) }
            }
            "."
        }
    }
}

/// Renders the first items of a possibly long list. Returns `None` if it is empty.
pub(crate) fn short_list<T>(items: &[T], item: impl Fn(&T) -> Html) -> Option<Html> {
    let left = items.len().saturating_sub(MAX_LIST_ITEMS);
    (!items.is_empty()).then(|| {
        html! {
            ul {
                @for shown in items.iter().take(MAX_LIST_ITEMS) { li { (item(shown)) } }
                @if left > 0 { li { "and " (left) " more" } }
            }
        }
    })
}

/// Paginates a list. Returns the requested page's rows and the links to other pages.
pub(crate) fn paginate<'a, T>(all: &'a [T], limit: usize, ctx: &ViewContext) -> (&'a [T], Html) {
    let last = all.len().div_ceil(limit).max(1);
    let requested: Option<usize> = ctx.query.get("page").and_then(|page| page.parse().ok());
    let page = requested.unwrap_or(1).clamp(1, last);
    let begin = (page - 1) * limit;
    let rows = &all[begin..all.len().min(begin + limit)];
    let to = |page: usize| format!("?{}", ctx.query.with("page", &page.to_string()));
    let links = html! {
        @if last > 1 {
            nav.pages aria-label="Pages" {
                @if page > 1 { a rel="prev" href=(to(page - 1)) { "Previous" } }
                span { (begin + 1) " to " (begin + rows.len()) " of " (all.len()) }
                @if page < last { a rel="next" href=(to(page + 1)) { "Next" } }
            }
        }
    };
    (rows, links)
}

/// Formats a count: `1 task`, `2 tasks`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}

pub(crate) fn is_empty(html: &Html) -> bool {
    html.clone().into_string().is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_has_its_commands_as_code() {
        assert_eq!(
            message(&"run `a <b>`.").into_string(),
            "run <code>a &lt;b&gt;</code>."
        );
        assert_eq!(message(&"one ` only").into_string(), "one ` only");
    }
}
