//! An event: one line of `GET /events`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::nullable::nullable;
use swarmr_spec::service::Labels;

/// Response header with the time of the newest requested event that is no longer retained.
pub const DROPPED_HEADER: &str = "x-swarmr-events-dropped-until";
/// The type and action of the last line of a stream that has dropped events. It has the form of an
/// event, so that Docker's clients can decode it.
const DROPPED: (&str, &str) = ("error", "dropped");
const CURSOR: &str = "since";

/// One event. An engine's events may also have `status`, `id` and `from` for old clients, which are
/// passed on unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Event {
    #[serde(rename = "Type")]
    pub kind: String,
    #[serde(rename = "Action")]
    pub action: String,
    #[serde(rename = "Actor")]
    pub actor: Actor,
    /// `swarm` or `local`.
    #[serde(deserialize_with = "nullable")]
    pub scope: String,
    /// Unix time in seconds.
    pub time: i64,
    #[serde(rename = "timeNano")]
    pub time_nano: i64,
}

impl Event {
    /// Returns the last line of a stream that has dropped events. Resuming from `cursor` yields
    /// every undelivered event that is still retained.
    pub fn dropped(cursor: Timestamp) -> Self {
        let time = cursor.0.div_euclid(1_000_000_000);
        let since = format!("{time}.{:09}", cursor.0.rem_euclid(1_000_000_000));
        let message = format!(
            "events were dropped, because they occurred faster than they were read: list the objects again, and resume with since={since}"
        );
        let attributes = [("message".to_owned(), message), (CURSOR.to_owned(), since)];
        Self {
            kind: DROPPED.0.to_owned(),
            action: DROPPED.1.to_owned(),
            actor: Actor {
                id: String::new(),
                attributes: attributes.into_iter().collect(),
            },
            scope: "swarm".to_owned(),
            time,
            time_nano: cursor.0,
        }
    }

    /// Returns the value of `since` to resume from, if this line reports dropped events.
    pub fn cursor(&self) -> Option<&str> {
        let is_dropped = (self.kind.as_str(), self.action.as_str()) == DROPPED;
        let cursor = self.actor.attributes.get(CURSOR).filter(|_| is_dropped);
        cursor.map(String::as_str)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Actor {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "Attributes", deserialize_with = "nullable")]
    pub attributes: Labels,
}
