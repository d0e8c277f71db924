//! The layout around every view: navigation, search and the signed-in role.

use hyper::{Response, StatusCode};
use maud::{DOCTYPE, Html, html};
use swarmr_api_types::format::namespace::grants;
use swarmr_http_server::{Body, PAGE, Refusal, UiRequest};
use swarmr_spec::namespace::DEFAULT;
use swarmr_spec::remote::ClientRole;

use crate::asset::{FEED, ICON, SCRIPT, STYLE};
use crate::auth::UiUser;
use crate::parts::{RenderedView, message, path};
use crate::view::View;
use crate::{feed, live, reply};

/// Views that start a new group in the navigation.
const NAV_GROUP_STARTS: [View; 2] = [View::Networks, View::Logs];

pub(crate) struct Layout<'a> {
    visitor: Option<&'a UiUser>,
    title: &'a str,
    view: Option<&'a View>,
    /// For a form, the path of the page that it belongs to.
    origin: &'a str,
    /// URL of the view's live updates.
    live: Option<String>,
    /// URL of the view's feed.
    feed: Option<String>,
}

impl<'a> Layout<'a> {
    pub(crate) const fn of(ui_user: &'a UiUser, title: &'a str) -> Self {
        Self {
            visitor: Some(ui_user),
            title,
            view: None,
            origin: "",
            live: None,
            feed: None,
        }
    }

    /// Creates a layout for a user who is not signed in.
    pub(crate) const fn anonymous(title: &'a str) -> Self {
        Self {
            visitor: None,
            title,
            view: None,
            origin: "",
            live: None,
            feed: None,
        }
    }

    /// Marks the navigation entry that leads to the page at `origin`.
    pub(crate) const fn below(mut self, origin: &'a str) -> Self {
        self.origin = origin;
        self
    }

    pub(crate) fn answer(&self, status: StatusCode, body: Html) -> Response<Body> {
        reply::html(status, self.wrap_body(body))
    }

    /// Responds with a page whose script injects styles that carry `nonce`.
    pub(crate) fn respond_with_styles(&self, body: Html, nonce: &str) -> Response<Body> {
        reply::html_with_styles(self.wrap_body(body), nonce)
    }

    fn wrap_body(&self, body: Html) -> Html {
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (self.title) " · swarmr" }
                    link rel="stylesheet" href=(STYLE.href());
                    link rel="icon" href=(ICON.href());
                    script src=(SCRIPT.href()) defer {}
                }
                body {
                    a.skip href="#main" { "Skip to content" }
                    @if let Some(ui_user) = self.visitor { (self.header(ui_user)) }
                    main #main tabindex="-1" data-live=[self.live.as_deref()]
                        data-feed=[self.feed.as_deref()] {
                        @if self.visitor.is_none() { p.brand { img src=(ICON.href()) alt=""; "swarmr" } }
                        h1 { (self.title) }
                        (body)
                    }
                    // The script shows a notice here when live updates stop.
                    p #link role="status" {}
                }
            }
        }
    }

    fn header(&self, ui_user: &UiUser) -> Html {
        html! {
            header {
                a.brand href=(PAGE) { img src=(ICON.href()) alt=""; "swarmr" }
                form role="search" aria-label="Cluster" action=(path(&["find"])) {
                    label for="find" { "Search" }
                    input #find type="search" name="q" aria-keyshortcuts="/" placeholder="Search by name"
                        autocomplete="off";
                    div #found role="status" {}
                }
                // On narrow screens, the elements below are hidden until this is opened.
                details { summary { "Menu" } }
                nav aria-label="Views" {
                    @for (words, parts, view) in View::main(ui_user.api_client.namespaces().is_some()) {
                        a.apart[NAV_GROUP_STARTS.contains(&view)] href=(path(parts)) aria-current=[self.aria_current(&view, parts)] {
                            (words)
                        }
                    }
                }
                div.visitor {
                    p {
                        "Signed in as "
                        @match ui_user.api_client.user_name() {
                            Some(name) => { (name) " (" (ui_user.api_client.role()) ")" }
                            None => (ui_user.api_client.role()),
                        }
                        @if let Some(roles) = ui_user.api_client.namespaces() {
                            " in "
                            @match roles.0.first_key_value() {
                                Some((only, _)) if roles.0.len() == 1 => (only),
                                _ => (grants(roles)),
                            }
                        }
                    }
                    @if ui_user.has_session {
                        form method="post" action=(path(&["logout"])) {
                            input type="hidden" name="token" value=(ui_user.token);
                            button { "Sign out" }
                        }
                    }
                }
            }
        }
    }

    /// Returns `aria-current` for a navigation entry, if it is the current view or its parent.
    fn aria_current(&self, view: &View, segments: &[&str]) -> Option<&'static str> {
        let Some(shown) = self.view else {
            let is_below = !segments.is_empty() && self.origin.starts_with(&path(segments));
            return is_below.then_some("true");
        };
        let parent = match shown {
            View::Waiting => View::Overview,
            View::Service(_) | View::Task(_) => View::Services,
            View::Stack(_) | View::Releases(_) | View::Release(..) => View::Stacks,
            View::Node(_) => View::Nodes,
            View::Route(_) | View::Traffic(_) => View::Routes,
            View::Volume(_) | View::Backups => View::Volumes,
            View::Network(_) => View::Networks,
            View::Object(kind, _) => View::Objects(*kind),
            View::Secret(_) | View::Config(_) => View::Files,
            _ => return (shown == view).then_some("page"),
        };
        (parent == *view).then_some("true")
    }
}

/// Renders a view in the layout. The script then keeps it up to date.
pub(crate) fn show(
    ui_user: &UiUser,
    ui_request: &UiRequest,
    view: &View,
    rendered: &RenderedView,
) -> Response<Body> {
    let is_live = !rendered.parts.is_empty();
    let layout = Layout {
        view: Some(view),
        live: is_live.then(|| live::href(ui_request, rendered)),
        feed: rendered.feed.as_ref().map(|_| feed::href(ui_request)),
        ..Layout::of(ui_user, &rendered.title)
    };
    let body = html! {
        (rendered.tools)
        @if is_live { div #parts.(rendered.layout_class) { (parts(rendered)) } }
        @if let Some(lines) = &rendered.feed {
            (lines)
            script type="module" src=(FEED.href()) {}
        }
    };
    layout.answer(StatusCode::OK, body)
}

pub(crate) fn parts(rendered: &RenderedView) -> Html {
    html! { @for part in &rendered.parts { (part.markup) } }
}

/// Tells a user of namespaces how to name a new object.
pub(crate) fn naming_hint(ui_user: &UiUser) -> Html {
    let roles = ui_user.api_client.namespaces();
    let names = roles.into_iter().flat_map(|roles| roles.0.keys());
    let prefixes: Vec<&String> = names.filter(|name| *name != DEFAULT).collect();
    html! {
        @if !prefixes.is_empty() {
            p {
                "The names of the services, stacks, volumes and other objects of your namespaces start with "
                @for (index, name) in prefixes.iter().enumerate() {
                    @if index > 0 { " or " }
                    code { (name) "_" }
                }
                "."
            }
        }
    }
}

/// Responds to a user whose `role` is too low for a page.
pub(crate) fn forbidden(
    ui_user: &UiUser,
    title: &str,
    role: ClientRole,
    required: ClientRole,
) -> Response<Body> {
    let body = html! {
        p.refusal role="alert" { "You are signed in as " (role) ", but this requires the " (required) " role." }
    };
    Layout::of(ui_user, title).answer(StatusCode::FORBIDDEN, body)
}

/// Responds with the reason why the API would refuse what a page is for.
pub(crate) fn refused(ui_user: &UiUser, title: &str, refusal: &Refusal) -> Response<Body> {
    let body = html! { p.refusal role="alert" { (message(&refusal.message)) } };
    Layout::of(ui_user, title).answer(refusal.status, body)
}

/// Redirects to the start page.
pub(crate) fn home() -> Response<Body> {
    reply::redirect(PAGE)
}
