//! Names a change in the query of a page.

use std::str::FromStr;

use sha2::{Digest as _, Sha256};
use swarmr_api_types::uri::encode;
use swarmr_client::api;
use swarmr_client::watch::Operation;
use swarmr_http_server::{InProcessClient, Query};
use swarmr_spec::Timestamp;

use crate::parts::path;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Subject {
    Service {
        name: String,
        /// Tells it from a later service of the same name. Empty if this manager did not know it yet.
        id: String,
        operation: Operation,
        /// The service's revision after the change.
        revision: u64,
        since: Timestamp,
    },
    /// A new version of a secret that belongs to no stack.
    Secret(String, u64),
    /// A stack and a number.
    Release(String, u64),
    /// A node's ID.
    Drain(String),
    /// An operation on volumes.
    Operation(u64),
    /// A volume, and the ID of the request.
    Backup(String, u64),
    /// A rotation of the root CA, by the [`root_id`] of the one that it replaces.
    Root(String),
}

/// Returns the page that follows a change of a service, which has just been made.
pub(crate) async fn follow_service(
    api: &InProcessClient,
    name: &str,
    operation: Operation,
) -> String {
    // After a read through the API, this manager's own state has the change too.
    drop(api.client().call(api::services::inspect(name)).await);
    let state = api.state();
    let service = state.find_service(name).ok();
    let subject = Subject::Service {
        name: name.to_owned(),
        id: service.map(|it| it.id.to_string()).unwrap_or_default(),
        operation,
        revision: service.map_or(0, |it| it.revision()),
        since: api.now(),
    };
    subject.on(&path(&["services", name]))
}

/// Identifies a root certificate.
pub(crate) fn root_id(pem: &str) -> String {
    hex::encode(&Sha256::digest(pem.as_bytes())[..8])
}

impl Subject {
    /// Returns the URL of a page with the outcome at its top.
    pub(crate) fn on(&self, page: &str) -> String {
        let named = |kind: &str, name: &str, number: u64| {
            format!("{page}?follow={kind}&name={}&number={number}", encode(name))
        };
        match self {
            Self::Service {
                name,
                id,
                operation,
                revision,
                since,
            } => {
                let mut url = format!("{}&since={}", named("service", name, *revision), since.0);
                url += &format!("&object={}", encode(id));
                if operation.rollback_requested {
                    url += "&rollback=1";
                }
                if let Some(before) = &operation.before {
                    url += &format!("&before={}", encode(before));
                }
                if let Some(run) = operation.run {
                    url += &format!("&run={run}");
                }
                url
            }
            Self::Secret(name, version) => named("secret", name, *version),
            Self::Release(stack, number) => named("release", stack, *number),
            Self::Drain(node) => format!("{page}?follow=drain&name={}", encode(node)),
            Self::Operation(id) => format!("{page}?follow=operation&number={id}"),
            Self::Backup(volume, id) => named("backup", volume, *id),
            Self::Root(former) => format!("{page}?follow=root&name={}", encode(former)),
        }
    }

    pub(crate) fn parse(query: &Query) -> Option<Self> {
        let name = || query.get("name").map(str::to_owned);
        let number = || value::<u64>(query, "number");
        Some(match query.get("follow")? {
            "service" => {
                let mut operation = Operation::create();
                operation.rollback_requested = query.loose_flag("rollback");
                operation.before = query.get("before").map(str::to_owned);
                operation.run = value(query, "run");
                Self::Service {
                    name: name()?,
                    id: query.get("object").unwrap_or_default().to_owned(),
                    operation,
                    revision: number()?,
                    since: Timestamp(value::<i64>(query, "since")?.max(0)),
                }
            }
            "secret" => Self::Secret(name()?, number()?),
            "release" => Self::Release(name()?, number()?),
            "drain" => Self::Drain(name()?),
            "operation" => Self::Operation(number()?),
            "backup" => Self::Backup(name()?, number()?),
            "root" => Self::Root(name()?),
            _ => return None,
        })
    }
}

fn value<T: FromStr>(query: &Query, name: &str) -> Option<T> {
    query.get(name)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_survives_its_url() {
        let mut operation = Operation::rollback(None);
        operation.before = Some("2026-11-23T02:30:00.5+01:00".to_owned());
        operation.run = Some(4);
        let name = || "a&b=c".to_owned();
        for subject in [
            Subject::Service {
                name: name(),
                id: "a1".to_owned(),
                operation,
                revision: 3,
                since: Timestamp(7),
            },
            Subject::Secret(name(), 2),
            Subject::Release(name(), 5),
            Subject::Drain(name()),
            Subject::Operation(9),
            Subject::Backup(name(), 1),
            Subject::Root(root_id("root")),
        ] {
            let url = subject.on("");
            assert_eq!(
                Subject::parse(&Query::parse(url.strip_prefix('?'))),
                Some(subject)
            );
        }
    }
}
