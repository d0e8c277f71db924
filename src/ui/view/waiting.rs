//! All waiting services, with the reasons, the result for each node and suggested fixes.

use maud::html;
use swarmr_api_types::format::planning::explained;

use crate::parts::{Drawing, Part, few, service_link};
use crate::scene::Scene;

pub(super) fn draw(scene: &Scene) -> Drawing {
    let waiting = few(&scene.told.explanations, |explanation| {
        html! {
            (service_link(&explanation.service))
            pre tabindex="0" { (explained(explanation)) }
        }
    });
    let none = html! { p { "Nothing waits for anything." } };
    let body = waiting.unwrap_or(none);
    let parts = vec![Part::section("waiting", "By service", Some(body))];
    Drawing::new("What waits, and why", parts)
}
