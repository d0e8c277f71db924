//! The stored backups of any volume, by its name. They outlive the volume, and so its page.

use maud::{Html, html};
use swarmr_api_types::volume;

use crate::context::ViewContext;
use crate::parts::{Part, RenderedView, path};
use crate::stored_backups::{self, DESTINATION, PARAMETER, VOLUME};

pub(super) fn button(ctx: &ViewContext) -> Html {
    html! {
        @if is_offered(ctx) {
            p.buttons { a.button href=(path(&["backups"])) { "Backups of removed volumes" } }
        }
    }
}

fn is_offered(ctx: &ViewContext) -> bool {
    ctx.role >= stored_backups::required_role() && ctx.state.destinations().next().is_some()
}

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    const TITLE: &str = "Backups of removed volumes";
    if !is_offered(ctx) {
        let required = stored_backups::required_role();
        let why = html! { p { "Listing backups takes a backup destination, and the " (required) " role." } };
        return RenderedView::new(TITLE, vec![Part::plain("unavailable", why)]);
    }
    let name = ctx.query.get(VOLUME).unwrap_or_default();
    let chosen = ctx.query.get(DESTINATION);
    let tools = html! {
        form.search role="search" aria-label="Backups" action=(path(&["backups"])) {
            input type="hidden" name=(PARAMETER) value="1";
            label { "Volume " input type="search" name=(VOLUME) value=(name) required; }
            label {
                "Destination "
                select name=(DESTINATION) {
                    @for it in ctx.state.destinations() { option selected[chosen == Some(it.name.as_str())] { (it.name) } }
                }
            }
            button { "Show" }
        }
    };
    let list =
        (!name.is_empty()).then(|| stored_backups::render(ctx, &volume::render(name, &ctx.state)));
    RenderedView {
        tools,
        ..RenderedView::new(TITLE, Vec::from_iter(list))
    }
}
