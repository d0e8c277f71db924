//! The overview's list of the newest revisions of all services.

use std::cmp::Reverse;

use maud::{Html, html};
use swarmr_api_types as wire;
use swarmr_api_types::format::familiar_image;
use swarmr_state::Service;
use swarmr_state::objects::revision::{Revision, RevisionCause};

use crate::context::ViewContext;
use crate::parts::{Part, Tone, ago, head, service_link, short_digests, state};

/// Number of deployments listed.
const ROWS: usize = 6;

pub(super) fn part(ctx: &ViewContext) -> Part {
    let mut newest: Vec<(&Service, &Revision)> = Vec::new();
    for service in ctx.state.services() {
        let revisions = service.revisions.iter().rev().take(ROWS);
        newest.extend(revisions.map(|revision| (&**service, revision)));
        newest.sort_by_key(|(_, revision)| Reverse(revision.at));
        newest.truncate(ROWS);
    }
    let body = html! {
        table {
            (head(&["Service", "Result", "Change", "Time"]))
            tbody { @for (service, revision) in &newest { (row(ctx, service, revision)) } }
        }
    };
    let body = (!newest.is_empty()).then_some(body);
    Part::section("deployments", "Recent deployments", body)
}

fn row(ctx: &ViewContext, service: &Service, revision: &Revision) -> Html {
    let changes = wire::revision::one(service, revision.number).map(|it| it.changes);
    let changes = changes.unwrap_or_default();
    let is_current = revision.number == service.revision();
    let rollout = service.rollout.as_ref();
    let rollout = rollout.filter(|rollout| is_current && rollout.is_unfinished());
    let cause = revision.cause.to_string();
    let result = match (rollout, revision.cause) {
        (Some(rollout), _) if rollout.state.is_paused() => state(Tone::Bad, "paused"),
        (Some(_), _) => state(Tone::Busy, "in progress"),
        (None, RevisionCause::RolledBackByItself { .. }) => state(Tone::Bad, &cause),
        (None, _) if is_current => state(Tone::Good, &cause),
        (None, _) => state(Tone::Idle, "superseded"),
    };
    html! {
        tr {
            th scope="row" { (service_link(service.name())) }
            td { (result) }
            td {
                @if changes.is_empty() { (familiar_image(&revision.spec.task_template.container_spec.image)) }
                @else { (short_digests(&changes.join(", "))) }
            }
            td { (ago(revision.at, ctx.now)) }
        }
    }
}
