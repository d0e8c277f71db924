//! Names a change in the query of a page.

use std::str::FromStr;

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
    let subject = Subject::Service {
        name: name.to_owned(),
        operation,
        revision: state.find_service(name).map_or(0, |it| it.revision()),
        since: api.now(),
    };
    subject.on(&path(&["services", name]))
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
                operation,
                revision,
                since,
            } => {
                let mut url = format!("{}&since={}", named("service", name, *revision), since.0);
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
                operation,
                revision: 3,
                since: Timestamp(7),
            },
            Subject::Secret(name(), 2),
            Subject::Release(name(), 5),
            Subject::Drain(name()),
            Subject::Operation(9),
            Subject::Backup(name(), 1),
        ] {
            let url = subject.on("");
            assert_eq!(
                Subject::parse(&Query::parse(url.strip_prefix('?'))),
                Some(subject)
            );
        }
    }
}
