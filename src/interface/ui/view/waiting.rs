//! All waiting services, with the reasons, the result for each node and suggested fixes.

use maud::html;
use swarmr_api_types::format::planning::format_explanation;

use crate::context::ViewContext;
use crate::parts::{Part, RenderedView, service_link, short_list};

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let waiting = short_list(&ctx.data.explanations, |explanation| {
        html! {
            (service_link(&explanation.service))
            pre tabindex="0" { (format_explanation(explanation)) }
        }
    });
    let none = html! { p { "No tasks are pending." } };
    let body = waiting.unwrap_or(none);
    let parts = vec![Part::section("waiting", "By service", Some(body))];
    RenderedView::new("Pending tasks", parts)
}
