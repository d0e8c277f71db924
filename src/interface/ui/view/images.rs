//! The images of all nodes.

use maud::{Html, html};
use swarmr_api_types::format::load::bytes;
use swarmr_api_types::format::{natural, short_id};
use swarmr_api_types::image::{Image, ImageList, NodeError};

use crate::change::{Removal, button};
use crate::context::ViewContext;
use crate::parts::{Part, RenderedView, ago, count, paginate, path, short_list};

/// Rows per page.
const ROWS: usize = 50;
/// Maximum number of nodes listed per image.
const MAX_LISTED: usize = 5;

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    if ctx.namespaces.is_some() {
        let why = "they belong to the nodes, and your role is limited to namespaces";
        return RenderedView::new("Images", vec![error_part(why)]);
    }
    let part = match ctx.data.images.as_deref() {
        Some(Ok(images)) => list(ctx, images),
        Some(Err(why)) => error_part(why),
        None => error_part("no node was queried"),
    };
    RenderedView {
        tools: search(ctx),
        ..RenderedView::new("Images", vec![part])
    }
}

fn error_part(why: &str) -> Part {
    let body = html! { p { "Cannot list images: " (why) } };
    Part::section("list", "Images", Some(body))
}

fn list(ctx: &ViewContext, list: &ImageList) -> Part {
    let text = ctx.query.get("q").unwrap_or_default().to_lowercase();
    let images = list.images.iter();
    let mut images: Vec<&Image> = images
        .filter(|image| image.name.to_lowercase().contains(&text))
        .collect();
    images.sort_by(|one, other| natural::compare(&one.name, &other.name));
    let (shown, pages) = paginate(&images, ROWS, ctx);
    let body = html! {
        @if !shown.is_empty() {
            table {
                thead { tr { @for name in ["Name", "Size", "Created", "Nodes", "Actions"] { th scope="col" { (name) } } } }
                tbody { @for image in shown { (row(ctx, image)) } }
            }
        } @else if text.is_empty() {
            p {
                "None yet. A node pulls an image when a task needs it. To load one manually, run "
                code { "swarmr image load" } "."
            }
        } @else { p { "No matching images." } }
        (pages)
        @if let Some(missing) = short_list(&list.errors, node_error) { (missing) }
    };
    Part::section("list", &count(images.len(), "image"), Some(body))
}

fn node_error(node: &NodeError) -> Html {
    html! { "Cannot list the images of node " (node.hostname) ": " (node.error) }
}

fn row(ctx: &ViewContext, image: &Image) -> Html {
    let id = image.id.strip_prefix("sha256:").unwrap_or(&image.id);
    // An untagged image is identified by its ID.
    let name = match image.name.as_str() {
        "" => short_id(id),
        name => name,
    };
    let left = image.nodes.len().saturating_sub(MAX_LISTED);
    let named: Vec<&str> = image
        .nodes
        .iter()
        .take(MAX_LISTED)
        .map(String::as_str)
        .collect();
    html! {
        tr {
            th scope="row" { (name) }
            td { (bytes(Some(image.bytes))) }
            td { (ago(image.created_at, ctx.now)) }
            td { (named.join(", ")) @if left > 0 { " and " (left) " more" } }
            td { (button(ctx.role, &Removal::Image, name)) }
        }
    }
}

fn search(ctx: &ViewContext) -> Html {
    html! {
        form.search role="search" aria-label="Images" action=(path(&["images"])) {
            label {
                "Name "
                input type="search" name="q" value=(ctx.query.get("q").unwrap_or_default());
            }
            button { "Show" }
        }
    }
}
