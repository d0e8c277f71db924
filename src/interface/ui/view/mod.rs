//! The views. Each is a function from a [`ViewContext`] to a [`RenderedView`]. Live updates, layout and
//! navigation are shared by all of them.

mod access;
mod backups;
mod coverage;
mod drills;
mod events;
mod failure_points;
mod file;
mod files;
mod images;
mod jobs;
mod load;
mod logs;
mod namespaces;
mod network;
mod networks;
mod node;
mod nodes;
mod overview;
mod policies;
mod protection;
mod releases;
mod route;
mod route_options;
mod route_stats;
mod routes;
mod scaling;
mod selectors;
mod service;
mod services;
mod stack;
mod stacks;
mod task;
mod task_containers;
mod timeline;
mod traffic;
mod volume;
mod volumes;
mod waiting;

use maud::html;
use swarmr_api_types::route::object::ObjectKind::{
    self, Namespace, NetworkPolicy, SelectorService,
};

use crate::context::ViewContext;
use crate::parts::{Part, RenderedView, find_volume, not_found};

/// Why the object of a view does not exist.
pub(crate) type NotFound = Box<dyn std::error::Error + Send + Sync>;

/// A view. Names and IDs are as they appear in the path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum View {
    Overview,
    Waiting,
    Nodes,
    Services,
    Routes,
    Stacks,
    Networks,
    /// Secrets and configs.
    Files,
    Volumes,
    /// The stored backups of the volume that the query names, which need not exist any more.
    Backups,
    Images,
    Logs,
    Events,
    /// Certificates, join tokens and clients.
    Access,
    /// The list of namespaces, selector services or network policies.
    Objects(ObjectKind),
    Object(ObjectKind, String),
    Service(String),
    Stack(String),
    /// The releases of a stack.
    Releases(String),
    Release(String, u64),
    Task(String),
    Node(String),
    Network(String),
    /// The routes of one host.
    Route(String),
    /// The history of one host's requests.
    Traffic(String),
    Volume(String),
    Secret(String),
    Config(String),
}

impl View {
    /// The views in the navigation.
    const MAIN: [(&'static str, &'static [&'static str], Self); 15] = [
        ("Cluster", &[], Self::Overview),
        ("Services", &["services"], Self::Services),
        ("Routes", &["routes"], Self::Routes),
        ("Stacks", &["stacks"], Self::Stacks),
        ("Namespaces", &[Namespace.path()], Self::Objects(Namespace)),
        ("Nodes", &["nodes"], Self::Nodes),
        ("Networks", &["networks"], Self::Networks),
        (
            "Selector services",
            &[SelectorService.path()],
            Self::Objects(SelectorService),
        ),
        (
            "Network policies",
            &[NetworkPolicy.path()],
            Self::Objects(NetworkPolicy),
        ),
        ("Secrets and configs", &["files"], Self::Files),
        ("Volumes", &["volumes"], Self::Volumes),
        ("Images", &["images"], Self::Images),
        ("Logs", &["logs"], Self::Logs),
        ("Events", &["events"], Self::Events),
        ("Access", &["access"], Self::Access),
    ];

    /// Returns the views in the navigation. Images belong to nodes, so a user who `is_namespaced`
    /// cannot list them.
    pub(crate) fn main(
        is_namespaced: bool,
    ) -> impl Iterator<Item = (&'static str, &'static [&'static str], Self)> {
        let all = Self::MAIN.into_iter();
        all.filter(move |(.., view)| !is_namespaced || *view != Self::Images)
    }

    /// Parses a view from the path segments after the web UI's prefix.
    pub(crate) fn parse(parts: &[&str]) -> Option<Self> {
        let main = Self::MAIN.into_iter().find(|(_, path, _)| *path == parts);
        if let Some((.., view)) = main {
            return Some(view);
        }
        let name = |name: &&str| (*name).to_owned();
        Some(match parts {
            ["waiting"] => Self::Waiting,
            ["backups"] => Self::Backups,
            ["nodes", node] => Self::Node(name(node)),
            ["services", service] => Self::Service(name(service)),
            ["stacks", stack, "overview"] => Self::Stack(name(stack)),
            ["stacks", stack, "releases"] => Self::Releases(name(stack)),
            ["stacks", stack, "releases", number] => {
                Self::Release(name(stack), number.parse().ok()?)
            }
            ["tasks", task] => Self::Task(name(task)),
            ["networks", network] => Self::Network(name(network)),
            ["routes", host] => Self::Route(name(host)),
            ["routes", host, "traffic"] => Self::Traffic(name(host)),
            ["volumes", volume] => Self::Volume(name(volume)),
            ["secrets", secret] => Self::Secret(name(secret)),
            ["configs", config] => Self::Config(name(config)),
            [kind, object] => Self::Object(ObjectKind::parse(kind)?, name(object)),
            _ => return None,
        })
    }

    /// Renders the view, below the outcome of a change if it follows one. The change may have removed its object.
    pub(crate) fn render(&self, ctx: &ViewContext) -> Result<RenderedView, NotFound> {
        let outcome = ctx.data.outcome.as_ref();
        let mut rendered = match (self.content(ctx), outcome) {
            (Err(_), Some(outcome)) => RenderedView::new(outcome.title(), Vec::new()),
            (content, _) => content?,
        };
        if let Some(outcome) = outcome {
            rendered.parts.insert(0, outcome.part());
        }
        if ctx.is_stale() {
            rendered.parts.insert(0, stale_notice());
        }
        Ok(rendered)
    }

    fn content(&self, ctx: &ViewContext) -> Result<RenderedView, NotFound> {
        let state = &ctx.state;
        Ok(match self {
            Self::Overview => overview::render(ctx),
            Self::Waiting => waiting::render(ctx),
            Self::Nodes => nodes::render(ctx),
            Self::Services => services::render(ctx),
            Self::Routes => routes::render(ctx),
            Self::Stacks => stacks::render(ctx),
            Self::Networks => networks::render(ctx),
            Self::Files => files::render(ctx),
            Self::Volumes => volumes::render(ctx),
            Self::Backups => backups::render(ctx),
            Self::Images => images::render(ctx),
            Self::Logs => logs::render(ctx),
            Self::Events => events::render(ctx),
            Self::Access => access::render(ctx),
            Self::Objects(Namespace) => namespaces::list(ctx),
            Self::Objects(SelectorService) => selectors::list(ctx),
            Self::Objects(NetworkPolicy) => policies::list(ctx),
            Self::Object(kind, name) => {
                let rendered = match kind {
                    Namespace => state.namespace(name).map(|it| namespaces::render(ctx, it)),
                    SelectorService => state
                        .selector_service(name)
                        .map(|it| selectors::render(ctx, it)),
                    NetworkPolicy => state
                        .network_policy(name)
                        .map(|it| policies::render(ctx, it)),
                };
                rendered.ok_or_else(|| not_found(*kind, name))?
            }
            Self::Service(name) => service::render(ctx, state.find_service(name)?),
            Self::Stack(name) => stack::render(ctx, name)?,
            Self::Releases(stack) => releases::list(ctx, stack)?,
            Self::Release(stack, number) => releases::render(ctx, stack, *number)?,
            Self::Task(name) => task::render(ctx, state.find_task(name)?),
            Self::Node(name) => node::render(ctx, state.find_node(name)?),
            Self::Network(name) => network::render(ctx, state.find_network(name)?),
            Self::Route(host) => route::render(ctx, host)?,
            Self::Traffic(host) => route_stats::render(ctx, host)?,
            Self::Volume(name) => volume::render(ctx, find_volume(state, name)?),
            Self::Secret(name) => file::of_secret(ctx, state.find_secret(name)?),
            Self::Config(name) => file::of_config(ctx, state.find_config(name)?),
        })
    }
}

fn stale_notice() -> Part {
    let notice = html! {
        p.refusal role="alert" {
            "This page may be out of date. This manager is not in touch with a quorum, so it shows what it "
            "last knew, and can change nothing. Try another manager."
        }
    };
    Part::plain("stale", notice)
}
