//! The images of all nodes.

use maud::{Markup, html};
use swarmr_api_types::format::load::bytes;
use swarmr_api_types::format::{natural, short_id};
use swarmr_api_types::image::{Image, ImageList, NodeError};

use crate::change::{Removal, button};
use crate::parts::{Drawing, Part, ago, count, few, leaf, path};
use crate::scene::Scene;

/// Rows per page.
const ROWS: usize = 50;
/// Maximum number of nodes listed per image.
const MOST_NAMED: usize = 5;

pub(super) fn draw(scene: &Scene) -> Drawing {
    let part = match scene.told.images.as_deref() {
        Some(Ok(images)) => list(scene, images),
        Some(Err(why)) => unknown(why),
        None => unknown("no node was asked"),
    };
    Drawing {
        tools: search(scene),
        ..Drawing::new("Images", vec![part])
    }
}

fn unknown(why: &str) -> Part {
    let body = html! { p { "Which there are is not known: " (why) } };
    Part::section("list", "Images", Some(body))
}

fn list(scene: &Scene, list: &ImageList) -> Part {
    let text = scene.query.get("q").unwrap_or_default().to_lowercase();
    let images = list.images.iter();
    let mut images: Vec<&Image> = images
        .filter(|image| image.name.to_lowercase().contains(&text))
        .collect();
    images.sort_by(|one, other| natural::compare(&one.name, &other.name));
    let (shown, pages) = leaf(&images, ROWS, scene);
    let body = html! {
        @if !shown.is_empty() {
            table {
                thead { tr { @for name in ["Name", "Size", "Made", "Nodes", "More"] { th scope="col" { (name) } } } }
                tbody { @for image in shown { (row(scene, image)) } }
            }
        } @else if text.is_empty() {
            p {
                "There are none. A node gets an image when a task needs it, or by "
                code { "swarmr image load" } "."
            }
        } @else { p { "No image is called like that." } }
        (pages)
        @if let Some(missing) = few(&list.errors, silent) { (missing) }
    };
    Part::section("list", &count(images.len(), "image"), Some(body))
}

fn silent(node: &NodeError) -> Markup {
    html! { "Node " (node.hostname) " does not say which it has: " (node.error) }
}

fn row(scene: &Scene, image: &Image) -> Markup {
    let id = image.id.strip_prefix("sha256:").unwrap_or(&image.id);
    // An untagged image is identified by its ID.
    let name = match image.name.as_str() {
        "" => short_id(id),
        name => name,
    };
    let left = image.nodes.len().saturating_sub(MOST_NAMED);
    let named: Vec<&str> = image
        .nodes
        .iter()
        .take(MOST_NAMED)
        .map(String::as_str)
        .collect();
    html! {
        tr {
            th scope="row" { (name) }
            td { (bytes(Some(image.bytes))) }
            td { (ago(image.created_at, scene.now)) }
            td { (named.join(", ")) @if left > 0 { " and " (left) " more" } }
            td { (button(scene.role, &Removal::Image, name)) }
        }
    }
}

fn search(scene: &Scene) -> Markup {
    html! {
        form.search role="search" aria-label="Images" action=(path(&["images"])) {
            label {
                "Name "
                input type="search" name="q" value=(scene.query.get("q").unwrap_or_default());
            }
            button { "Show" }
        }
    }
}
