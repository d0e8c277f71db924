//! The live event view.

use maud::html;

use crate::context::ViewContext;
use crate::feed::{KINDS, line};
use crate::parts::{RenderedView, feed_list, path};

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let param = |name: &str| ctx.query.get(name).unwrap_or_default();
    let tools = html! {
        form.search role="search" aria-label="Events" action=(path(&["events"])) {
            label {
                "Type "
                select name="kind" {
                    @for (kind, words) in KINDS {
                        option value=(kind) selected[kind == param("kind")] { (words) }
                    }
                }
            }
            label { "Contains " input type="search" name="q" value=(param("q")); }
            button { "Show" }
        }
    };
    let events = ctx.data.events.iter().map(line::of_event);
    RenderedView {
        tools,
        feed: Some(feed_list("Events", events)),
        ..RenderedView::new("Events", Vec::new())
    }
}
