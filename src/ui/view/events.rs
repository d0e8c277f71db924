//! The live event view.

use maud::html;

use crate::feed::{KINDS, line};
use crate::parts::{Drawing, growing, path};
use crate::scene::Scene;

pub(super) fn draw(scene: &Scene) -> Drawing {
    let said = |name: &str| scene.query.get(name).unwrap_or_default();
    let tools = html! {
        form.search role="search" aria-label="Events" action=(path(&["events"])) {
            label {
                "Of "
                select name="kind" {
                    @for (kind, words) in KINDS {
                        option value=(kind) selected[kind == said("kind")] { (words) }
                    }
                }
            }
            label { "With " input type="search" name="q" value=(said("q")); }
            button { "Show" }
        }
    };
    let events = scene.told.events.iter().map(line::of_event);
    Drawing {
        tools,
        feed: Some(growing("Events", events)),
        ..Drawing::new("Events", Vec::new())
    }
}
