//! The view of one secret or config. A config's content is shown, a secret's never.

use maud::{Html, html};
use swarmr_spec::file::FileKind;
use swarmr_spec::service::Labels;
use swarmr_state::objects::meta::Meta;
use swarmr_state::{Config, Secret};

use super::files::{Users, mounted_version, version};
use crate::change::secret::rotate_button;
use crate::change::{Removal, button};
use crate::context::ViewContext;
use crate::parts::{Part, RenderedView, Tone, ago, facts, links, service_link, short_list, state};

/// Maximum number of characters shown of a config.
const MAX_CHARACTERS: usize = 100_000;

pub(super) fn of_secret(ctx: &ViewContext, secret: &Secret) -> RenderedView {
    let spec = &secret.spec;
    let summary = summary(
        ctx,
        FileKind::Secret,
        &spec.name,
        secret.number,
        &secret.meta,
        &spec.labels,
    );
    let content = html! { p { "The content of a secret is never shown." } };
    let content = Part::section("content", "Content", Some(content));
    RenderedView::new(format!("Secret {}", spec.name), vec![summary, content])
}

pub(super) fn of_config(ctx: &ViewContext, config: &Config) -> RenderedView {
    let spec = &config.spec;
    let summary = summary(
        ctx,
        FileKind::Config,
        &spec.name,
        config.number,
        &config.meta,
        &spec.labels,
    );
    let content = Part::section("content", "Content", Some(content(&spec.data.0)));
    RenderedView::new(format!("Config {}", spec.name), vec![summary, content])
}

fn summary(
    ctx: &ViewContext,
    kind: FileKind,
    name: &str,
    number: u64,
    meta: &Meta,
    labels: &Labels,
) -> Part {
    let labels = labels.iter().map(|(key, value)| format!("{key}={value}"));
    let labels: Vec<String> = labels.collect();
    let users = Users::of(&ctx.state).users_of(kind, name);
    let removal = match kind {
        FileKind::Secret => Removal::Secret,
        FileKind::Config => Removal::Config,
    };
    let body = html! {
        (facts(&[
            ("Version", version(&ctx.state, &users, kind, name, number)),
            ("Used by", links(users.iter().copied(), "services")),
            ("Other versions in use", other_versions(ctx, kind, name, number)),
            ("Labels", html! { (labels.join(", ")) }),
            ("Created", ago(meta.created_at, ctx.now)),
            ("Updated", ago(meta.updated_at, ctx.now)),
        ]))
        p.buttons {
            @if kind == FileKind::Secret { (rotate_button(ctx.role_for(name), name)) }
            (button(ctx.role_for(name), &removal, name))
        }
    };
    Part::section("summary", "Summary", Some(body))
}

/// Renders the services that have another version of a file, as after an update that was rolled back.
fn other_versions(ctx: &ViewContext, kind: FileKind, name: &str, number: u64) -> Html {
    let users = ctx.state.services().filter_map(|service| {
        let used = mounted_version(&ctx.state, &service.spec, kind, name)?;
        (used != number).then(|| (service.name(), used))
    });
    let users: Vec<(&str, u64)> = users.collect();
    let list = short_list(&users, |(service, used)| {
        html! { (service_link(service)) " " (state(Tone::Bad, &format!("has version {used}"))) }
    });
    list.unwrap_or_default()
}

fn content(bytes: &[u8]) -> Html {
    // Only a redacted config is empty.
    if bytes.is_empty() {
        return html! { p { "Viewers do not see the files of a project." } };
    }
    let Ok(text) = std::str::from_utf8(bytes) else {
        return html! { p { (bytes.len()) " bytes of binary data." } };
    };
    let shown: String = text.chars().take(MAX_CHARACTERS).collect();
    html! {
        pre tabindex="0" { (shown) }
        @if shown.len() < text.len() { p { "Truncated. The full content is " (text.len()) " bytes." } }
    }
}
