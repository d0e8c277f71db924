//! The view of one secret or config. A config's content is shown, a secret's never.

use maud::{Markup, html};
use swarmr_spec::file::FileKind;
use swarmr_spec::service::Labels;
use swarmr_state::objects::meta::Meta;
use swarmr_state::{Config, Secret};

use super::files::Users;
use crate::change::{Removal, button};
use crate::parts::{Drawing, Part, ago, facts, links};
use crate::scene::Scene;

/// Maximum number of characters shown of a config.
const MOST_CHARACTERS: usize = 100_000;

pub(super) fn of_secret(scene: &Scene, secret: &Secret) -> Drawing {
    let spec = &secret.spec;
    let summary = summary(
        scene,
        (FileKind::Secret, &spec.name),
        (secret.number, &secret.meta),
        &spec.labels,
    );
    let content = html! { p { "What is in it is shown to nobody." } };
    let content = Part::section("content", "Its content", Some(content));
    Drawing::new(format!("Secret {}", spec.name), vec![summary, content])
}

pub(super) fn of_config(scene: &Scene, config: &Config) -> Drawing {
    let spec = &config.spec;
    let summary = summary(
        scene,
        (FileKind::Config, &spec.name),
        (config.number, &config.meta),
        &spec.labels,
    );
    let content = Part::section("content", "Its content", Some(content(&spec.data.0)));
    Drawing::new(format!("Config {}", spec.name), vec![summary, content])
}

fn summary(
    scene: &Scene,
    (kind, name): (FileKind, &str),
    (number, meta): (u64, &Meta),
    labels: &Labels,
) -> Part {
    let labels = labels.iter().map(|(key, value)| format!("{key}={value}"));
    let labels: Vec<String> = labels.collect();
    let users = Users::of(&scene.state).have(kind, name);
    let removal = match kind {
        FileKind::Secret => Removal::Secret,
        FileKind::Config => Removal::Config,
    };
    let body = html! {
        (facts(&[
            ("Version", html! { (number) }),
            ("Used by", links(users, "services")),
            ("Labels", html! { (labels.join(", ")) }),
            ("Made", ago(meta.created_at, scene.now)),
            ("Changed", ago(meta.updated_at, scene.now)),
        ]))
        p.buttons { (button(scene.role, &removal, name)) }
    };
    Part::section("summary", "What it is", Some(body))
}

fn content(bytes: &[u8]) -> Markup {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return html! { p { (bytes.len()) " bytes that are no text." } };
    };
    let shown: String = text.chars().take(MOST_CHARACTERS).collect();
    html! {
        pre tabindex="0" { (shown) }
        @if shown.len() < text.len() { p { "and so on: it has " (text.len()) " bytes." } }
    }
}
