//! Substring search in the names of services, stacks, nodes, tasks, routes, networks, volumes,
//! secrets, configs, images, namespaces, selector services, network policies and the UI's views.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::{Response, StatusCode};
use maud::{Html, html};
use swarmr_api_types::format::{familiar_image, natural};
use swarmr_api_types::route::object::ObjectKind;
use swarmr_api_types::uri::encode;
use swarmr_client::api;
use swarmr_http_server::{Body, InProcessClient, Query};
use swarmr_state::{Named as _, State};

use crate::auth::UiUser;
use crate::layout::Layout;
use crate::parts::{find_task_by_slot, path, stack_of, stack_path, task_name};
use crate::reply;
use crate::view::View;

/// Maximum number of results.
const MAX_RESULTS: usize = 15;
const IMAGES_DEADLINE: Duration = Duration::from_secs(10);

/// A search result.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Hit {
    kind: &'static str,
    name: String,
    href: String,
}

/// Redirects to an exact or sole match, or else lists the matches. With the `list` parameter, which
/// the page's script sends, it returns only the list.
pub(crate) async fn answer(ui_user: &UiUser, query: &Query) -> Response<Body> {
    let state = ui_user.api_client.state();
    let text = query.get("q").unwrap_or_default();
    let is_confined = ui_user.api_client.namespaces().is_some();
    let find = async |asks_nodes| {
        let images = image_names(&ui_user.api_client, asks_nodes).await;
        hits(&state, &images, text.trim(), is_confined)
    };
    let is_named = |hit: &Hit| hit.name.eq_ignore_ascii_case(text.trim());
    let mut hits = find(false).await;
    if query.get("list").is_some() {
        return reply::html(StatusCode::OK, list(&hits));
    }
    if !hits.first().is_some_and(is_named) {
        hits = find(true).await;
    }
    let is_exact_match = |hit: &&Hit| hits.len() == 1 || is_named(hit);
    if let Some(hit) = hits.first().filter(is_exact_match) {
        return reply::redirect(&hit.href);
    }
    let title = format!("Search results for \"{}\"", text.trim());
    Layout::of(ui_user, &title).answer(StatusCode::OK, list(&hits))
}

/// Returns the images of the services and, if `asks_nodes` is set, all others. Suggestions and exact
/// matches go without, because a node may be slow to answer.
async fn image_names(api_client: &InProcessClient, asks_nodes: bool) -> BTreeSet<String> {
    if api_client.namespaces().is_some() {
        return BTreeSet::new();
    }
    let state = api_client.state();
    let specs = state
        .services()
        .map(|it| &it.spec.task_template.container_spec);
    let mut names: BTreeSet<String> = specs
        .map(|it| familiar_image(&it.image).to_owned())
        .collect();
    if asks_nodes {
        let client = api_client.client().with_deadline(IMAGES_DEADLINE);
        let listed = client.call(api::images::list()).await;
        names.extend(
            listed
                .into_iter()
                .flat_map(|it| it.images)
                .map(|it| it.name),
        );
    }
    names
}

fn list(hits: &[Hit]) -> Html {
    html! {
        @if hits.is_empty() { p { "No results." } } @else {
            ul { @for hit in hits { li { a href=(hit.href) { (hit.name) } " " (hit.kind) } } }
        }
    }
}

/// Returns the matches, best first: exact names, then prefixes.
fn hits(state: &State, images: &BTreeSet<String>, text: &str, is_namespaced: bool) -> Vec<Hit> {
    if text.is_empty() {
        return Vec::new();
    }
    let original = text;
    let text = text.to_lowercase();
    let mut found: Vec<(usize, Hit)> = Vec::new();
    let mut consider = |kind: &'static str, name: &str, href: &dyn Fn() -> String| {
        if let Some(at) = name.to_lowercase().find(&text) {
            let rank = if name.len() == text.len() { 0 } else { 1 + at };
            let name = name.to_owned();
            let href = href();
            found.push((rank, Hit { kind, name, href }));
        }
    };
    for (label, parts, _) in View::main(is_namespaced) {
        consider("view", label, &|| path(parts));
    }
    let mut stacks: Vec<&str> = state.services().map(|it| stack_of(it)).collect();
    stacks.sort_unstable();
    stacks.dedup();
    for service in state.services() {
        let name = service.name();
        consider("service", name, &|| path(&["services", name]));
    }
    for stack in stacks {
        consider("stack", stack, &|| stack_path(stack));
    }
    for node in state.nodes() {
        let id = node.id.to_string();
        consider("node", node.name_text(), &|| path(&["nodes", &id]));
    }
    for network in state.networks() {
        let name = network.name();
        consider("network", name, &|| path(&["networks", name]));
    }
    let routes = state.routed_services().flat_map(|it| it.spec.routes());
    let selected = state.routed_selectors().flat_map(|it| &it.spec.routes);
    let hosts = routes.map(|route| route.host());
    let hosts = hosts.chain(selected.map(|route| route.host()));
    for host in hosts.collect::<BTreeSet<_>>() {
        consider("route", &host, &|| path(&["routes", &host]));
    }
    for name in state.volume_names() {
        consider("volume", name, &|| path(&["volumes", name]));
    }
    for secret in state.secrets() {
        let name = &secret.spec.name;
        consider("secret", name, &|| path(&["secrets", name]));
    }
    for config in state.configs() {
        let name = &config.spec.name;
        consider("config", name, &|| path(&["configs", name]));
    }
    for name in images {
        consider("image", name, &|| {
            format!("{}?q={}", path(&["images"]), encode(name))
        });
    }
    let namespaces = state.namespaces().filter(|_| state.has_namespaces());
    let objects = (namespaces.map(|it| (ObjectKind::Namespace, &it.spec.name)))
        .chain(
            state
                .selector_services()
                .map(|it| (ObjectKind::SelectorService, &it.spec.name)),
        )
        .chain(
            state
                .network_policies()
                .map(|it| (ObjectKind::NetworkPolicy, &it.spec.name)),
        );
    for (kind, name) in objects {
        consider(kind.noun(), name, &|| path(&[kind.path(), name]));
    }
    // Tasks are too many to scan, so they match only by exact name.
    let task = find_task_by_slot(state, original);
    found.extend(task.map(|task| (0, hit("task", task_name(task, state), &task.id_text()))));
    if found.is_empty() {
        found.extend(by_id(state, &text).map(|hit| (0, hit)));
    }
    found.sort_by(|(rank, one), (other_rank, other)| {
        let names = || natural::compare(&one.name, &other.name);
        rank.cmp(other_rank).then_with(names)
    });
    found.truncate(MAX_RESULTS);
    found.into_iter().map(|(_, hit)| hit).collect()
}

/// Finds an object by an ID prefix.
fn by_id(state: &State, text: &str) -> Option<Hit> {
    if let Ok(service) = state.find_service(text) {
        return Some(hit(
            "service",
            service.name().to_owned(),
            &service.id_text(),
        ));
    }
    if let Ok(node) = state.find_node(text) {
        return Some(hit("node", node.name_text().to_owned(), &node.id_text()));
    }
    let task = state.find_task(text).ok()?;
    Some(hit("task", task_name(task, state), &task.id_text()))
}

fn hit(kind: &'static str, name: String, id: &str) -> Hit {
    let href = path(&[&format!("{kind}s"), id]);
    Hit { kind, name, href }
}
