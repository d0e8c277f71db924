//! The access view: the root certificate, node certificates, join tokens, the provider for single
//! sign-on, users and remote clients.

use maud::{Html, html};
use swarmr_api_types::certificate::expires_at;
use swarmr_api_types::format::age;
use swarmr_api_types::format::namespace::grants;
use swarmr_spec::Role;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_state::objects::token::JoinToken;
use swarmr_state::{Client, Cluster, Node};

use crate::change::{Removal, Rotation, button};
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, ago, empty_state, facts, head, node_link, paginate, state, until,
};

/// Rows per page.
const ROWS: usize = 50;

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    if let Some(roles) = &ctx.namespaces {
        let body = html! {
            p { "Your roles are limited to namespaces: " (grants(roles)) "." }
            p.next { "Only users of the whole cluster can see its certificates, join tokens and clients." }
        };
        return RenderedView::new(
            "Access",
            vec![Part::section("grants", "Your roles", Some(body))],
        );
    }
    let cluster = ctx.state.cluster();
    let root = cluster.map(|cluster| root(ctx, cluster));
    let mut parts = vec![
        Part::section("root", "Root CA certificate", root),
        certificates(ctx),
    ];
    // These are credentials, so only admins see them.
    if ctx.role == ClientRole::Admin {
        let join = cluster.map(|cluster| join(ctx, cluster));
        parts.push(Part::section("join", "Join tokens", join));
        parts.extend([single_sign_on(ctx), users(ctx), clients(ctx)]);
    } else {
        let body = html! { p { "Only admins can see join tokens and clients." } };
        parts.push(Part::section("join", "Join tokens and clients", Some(body)));
    }
    RenderedView::new("Access", parts)
}

fn root(ctx: &ViewContext, cluster: &Cluster) -> Html {
    let end = expires_at(&cluster.authority.root_pem);
    let all = ctx.state.nodes().len();
    let waiting = ctx.state.nodes_under_former_root().count();
    let lifetime = age::in_words(cluster.certificate_life());
    html! {
        (facts(&[
            ("Valid", html! { @if let Some(end) = end { (until(end, ctx.now)) } }),
            ("Node certificate lifetime", html! { (lifetime.to_lowercase()) }),
            ("Cluster", html! { (cluster.id) }),
        ]))
        @if cluster.rotation.is_some() {
            p { (state(Tone::Busy, &format!("Rotation in progress: {} of {all} nodes updated", all - waiting))) }
        }
        p.buttons { (button(ctx.role, &Rotation::Root, "root")) }
    }
}

/// Lists node certificates: those that cannot be renewed first, then by expiry.
fn certificates(ctx: &ViewContext) -> Part {
    let nodes = ctx.state.nodes().map(|node| &**node);
    let mut nodes: Vec<&Node> = nodes.filter(|node| !node.status.has_left()).collect();
    nodes.sort_by_key(|node| {
        let certificate = node.description.certificate.as_ref();
        certificate.map(|it| (it.trouble.is_empty(), it.expires_at))
    });
    let (shown, pages) = paginate(&nodes, ROWS, ctx);
    let body = html! {
        p.next { "Nodes renew their certificates automatically, well before they expire." }
        table {
            thead { tr { @for name in ["Node", "Valid", "Renewal error"] { th scope="col" { (name) } } } }
            tbody { @for node in shown { (certificate(ctx, node)) } }
        }
        (pages)
    };
    Part::section("certificates", "Node certificates", Some(body))
}

fn certificate(ctx: &ViewContext, node: &Node) -> Html {
    let certificate = node.description.certificate.as_ref();
    html! {
        tr {
            th scope="row" { (node_link(node)) }
            td { @if let Some(it) = certificate { (until(it.expires_at, ctx.now)) } @else { "not reported" } }
            td {
                @if let Some(it) = certificate.filter(|it| !it.trouble.is_empty()) {
                    (state(Tone::Bad, &it.trouble))
                }
            }
        }
    }
}

fn join(ctx: &ViewContext, cluster: &Cluster) -> Html {
    let managers = ctx.state.manager_addrs();
    let address = managers.first().map_or("", |manager| manager.addr.as_str());
    let standard_tokens = [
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
        @for (role, token, rotation) in standard_tokens {
            p { "To add a " (role) ", run this command on the host:" }
            details.token {
                summary { "Show the " (role) "'s command" }
                pre tabindex="0" { "swarmr join --token " (token) " " (address) }
            }
            p.buttons { (button(ctx.role, &rotation, &role.to_string())) }
        }
        @if !ctx.state.tokens().is_empty() {
            table {
                thead { tr { @for name in ["Token", "Role", "Valid", "Uses", "Actions"] { th scope="col" { (name) } } } }
                tbody { @for token in ctx.state.tokens() { (token_row(ctx, token)) } }
            }
        }
    }
}

fn token_row(ctx: &ViewContext, token: &JoinToken) -> Html {
    let id = token.id.to_string();
    let label = match token.label.as_str() {
        "" => id.as_str(),
        label => label,
    };
    html! {
        tr {
            th scope="row" { (label) }
            td { (token.role) }
            td {
                @match (token.problem(ctx.now), token.expires_at) {
                    (Some(problem), _) => (state(Tone::Idle, &problem)),
                    (None, Some(end)) => (until(end, ctx.now)),
                    (None, None) => "until removed",
                }
            }
            td { (token.used) @if let Some(uses) = token.uses { " of " (uses) } }
            td { (button(ctx.role, &Removal::Token, &id)) }
        }
    }
}

/// Renders a role in the whole cluster, or the roles in namespaces.
fn role(role: ClientRole, namespaces: &NamespaceRoles) -> Html {
    html! { @if namespaces.is_cluster_wide() { (role) } @else { (grants(namespaces)) } }
}

fn single_sign_on(ctx: &ViewContext) -> Part {
    let body = html! {
        @if let Some(provider) = ctx.state.oidc_provider() {
            @let spec = &provider.spec;
            (facts(&[
                ("Provider", html! { (spec.issuer) }),
                ("Client ID", html! { (spec.client_id) }),
                ("Groups claim", html! { (spec.groups_claim) }),
                ("Passwords", html! { @if spec.required { "refused" } @else { "accepted" } }),
                ("Sessions", html! { (ctx.state.oidc_sessions().len()) }),
            ]))
            table {
                (head(&["Group", "Role", "Namespace"]))
                tbody {
                    @for given in &spec.groups {
                        tr { th scope="row" { (given.group) } td { (given.role) } td { (given.namespace.as_deref().unwrap_or("the whole cluster")) } }
                    }
                }
            }
            p.next { code { "swarmr oidc inspect" } " lists who is signed in." }
        } @else { (empty_state(&["swarmr oidc set"])) }
    };
    Part::section("single-sign-on", "Single sign-on", Some(body))
}

fn users(ctx: &ViewContext) -> Part {
    let body = html! {
        @if ctx.state.users().len() == 0 { (empty_state(&["swarmr user create"])) } @else {
            table {
                (head(&["User", "Role", "Created"]))
                tbody {
                    @for user in ctx.state.users() {
                        tr { th scope="row" { (user.name) } td { (role(user.role, &user.namespaces)) } td { (ago(user.meta.created_at, ctx.now)) } }
                    }
                }
            }
        }
    };
    Part::section("users", "Users", Some(body))
}

fn clients(ctx: &ViewContext) -> Part {
    let clients: Vec<&Client> = ctx.state.clients().map(|client| &**client).collect();
    let body = html! {
        @if clients.is_empty() { (empty_state(&["swarmr client create"])) } @else {
            table {
                thead { tr { @for name in ["Client", "Role", "Valid", "Created", "Actions"] { th scope="col" { (name) } } } }
                tbody { @for client in &clients { (client_row(ctx, client)) } }
            }
        }
    };
    Part::section("clients", "Remote clients", Some(body))
}

fn client_row(ctx: &ViewContext, client: &Client) -> Html {
    html! {
        tr {
            th scope="row" { (client.name) }
            td { (role(client.role, &client.namespaces)) }
            td { (until(client.expires_at, ctx.now)) }
            td { (ago(client.meta.created_at, ctx.now)) }
            td { (button(ctx.role, &Removal::Client, &client.id.to_string())) }
        }
    }
}
