//! The access view: the root certificate, node certificates, join tokens and remote clients.

use maud::{Markup, html};
use swarmr_api_types::certificate::expires_at;
use swarmr_api_types::format::age;
use swarmr_spec::Role;
use swarmr_spec::remote::ClientRole;
use swarmr_state::objects::token::JoinToken;
use swarmr_state::{Client, Cluster, Node};

use crate::change::{Removal, Rotation, button};
use crate::parts::{Drawing, Mood, Part, ago, facts, leaf, node_link, none_yet, state, until};
use crate::scene::Scene;

/// Rows per page.
const ROWS: usize = 50;

pub(super) fn draw(scene: &Scene) -> Drawing {
    let cluster = scene.state.cluster();
    let root = cluster.map(|cluster| root(scene, cluster));
    let mut parts = vec![
        Part::section("root", "The cluster's root certificate", root),
        certificates(scene),
    ];
    // These are credentials, so only admins see them.
    if scene.role == ClientRole::Admin {
        let join = cluster.map(|cluster| join(scene, cluster));
        parts.push(Part::section("join", "Join tokens", join));
        parts.push(clients(scene));
    } else {
        let body = html! { p { "Only admins see join tokens and clients." } };
        parts.push(Part::section("join", "Join tokens and clients", Some(body)));
    }
    Drawing::new("Access", parts)
}

fn root(scene: &Scene, cluster: &Cluster) -> Markup {
    let end = expires_at(&cluster.authority.root_pem);
    let (all, waiting) = (
        scene.state.nodes().len(),
        scene.state.nodes_under_former_root().count(),
    );
    let life = age::in_words(cluster.certificate_life());
    html! {
        (facts(&[
            ("Valid", html! { @if let Some(end) = end { (until(end, scene.now)) } }),
            ("Certificates of nodes last", html! { (life.to_lowercase()) }),
            ("Cluster", html! { (cluster.id) }),
        ]))
        @if cluster.rotation.is_some() {
            p { (state(Mood::Busy, &format!("It is being replaced: {} of {all} nodes have moved", all - waiting))) }
        }
        p.buttons { (button(scene.role, &Rotation::Root, "root")) }
    }
}

/// Lists node certificates: those that cannot be renewed first, then by expiry.
fn certificates(scene: &Scene) -> Part {
    let nodes = scene.state.nodes().map(|node| &**node);
    let mut nodes: Vec<&Node> = nodes.filter(|node| !node.status.has_left()).collect();
    nodes.sort_by_key(|node| {
        let certificate = node.description.certificate.as_ref();
        certificate.map(|it| (it.trouble.is_empty(), it.expires_at))
    });
    let (shown, pages) = leaf(&nodes, ROWS, scene);
    let body = html! {
        p.next { "Nodes renew them by themselves, long before they end." }
        table {
            thead { tr { @for name in ["Node", "Valid", "Trouble"] { th scope="col" { (name) } } } }
            tbody { @for node in shown { (certificate(scene, node)) } }
        }
        (pages)
    };
    Part::section("certificates", "Certificates of nodes", Some(body))
}

fn certificate(scene: &Scene, node: &Node) -> Markup {
    let certificate = node.description.certificate.as_ref();
    html! {
        tr {
            th scope="row" { (node_link(node)) }
            td { @if let Some(it) = certificate { (until(it.expires_at, scene.now)) } @else { "it does not say" } }
            td {
                @if let Some(it) = certificate.filter(|it| !it.trouble.is_empty()) {
                    (state(Mood::Bad, &it.trouble))
                }
            }
        }
    }
}

fn join(scene: &Scene, cluster: &Cluster) -> Markup {
    let managers = scene.state.manager_addrs();
    let address = managers.first().map_or("", |manager| manager.addr.as_str());
    let usual = [
        (
            Role::Worker,
            &cluster.join_tokens.worker,
            Rotation::WorkerToken,
        ),
        (
            Role::Manager,
            &cluster.join_tokens.manager,
            Rotation::ManagerToken,
        ),
    ];
    html! {
        @for (role, token, rotation) in usual {
            p { "This makes a machine a " (role) ":" }
            pre tabindex="0" { "swarmr join --token " (token) " " (address) }
            p.buttons { (button(scene.role, &rotation, &role.to_string())) }
        }
        @if !scene.state.tokens().is_empty() {
            table {
                thead { tr { @for name in ["Token for", "Makes", "Good", "Nodes let in", "More"] { th scope="col" { (name) } } } }
                tbody { @for token in scene.state.tokens() { (token_row(scene, token)) } }
            }
        }
    }
}

fn token_row(scene: &Scene, token: &JoinToken) -> Markup {
    let id = token.id.to_string();
    let label = match token.label.as_str() {
        "" => id.as_str(),
        label => label,
    };
    html! {
        tr {
            th scope="row" { (label) }
            td { "a " (token.role) }
            td {
                @match (token.problem(scene.now), token.expires_at) {
                    (Some(problem), _) => (state(Mood::Idle, &problem)),
                    (None, Some(end)) => (until(end, scene.now)),
                    (None, None) => "until it is removed",
                }
            }
            td { (token.used) @if let Some(uses) = token.uses { " of " (uses) } }
            td { (button(scene.role, &Removal::Token, &id)) }
        }
    }
}

fn clients(scene: &Scene) -> Part {
    let clients: Vec<&Client> = scene.state.clients().map(|client| &**client).collect();
    let body = html! {
        @if clients.is_empty() { (none_yet(&["swarmr client create"])) } @else {
            table {
                thead { tr { @for name in ["Client", "May do", "Valid", "Made", "More"] { th scope="col" { (name) } } } }
                tbody { @for client in &clients { (client_row(scene, client)) } }
            }
        }
    };
    Part::section("clients", "Clients from elsewhere", Some(body))
}

fn client_row(scene: &Scene, client: &Client) -> Markup {
    html! {
        tr {
            th scope="row" { (client.name) }
            td { "as " (client.role) }
            td { (until(client.expires_at, scene.now)) }
            td { (ago(client.meta.created_at, scene.now)) }
            td { (button(scene.role, &Removal::Client, &client.id.to_string())) }
        }
    }
}
