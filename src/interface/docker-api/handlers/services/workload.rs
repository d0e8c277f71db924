//! Updates of services that Kubernetes owns. Only scaling and a forced restart are allowed, and both
//! start from the stored spec, because clients add defaults and drop fields that they do not know.

use serde_json::Value;
use swarmr_control::admission::service::normalise;
use swarmr_http_server::error::ApiError;
use swarmr_spec::nullable::is_trivial;
use swarmr_spec::{ServiceSpec, image};
use swarmr_state::command::{ServiceAction, ServiceChange};
use swarmr_state::{Op, Service, State};

use crate::admit;
use crate::http::lenient;

/// The fields that some of Docker's clients drop from a spec that they send back.
const DROPPED: [&str; 9] = [
    "AppArmor",
    "CreateMountpoint",
    "NoNewPrivileges",
    "OomScoreAdj",
    "Options",
    "ReadOnlyForceRecursive",
    "ReadOnlyNonRecursive",
    "Seccomp",
    "Subpath",
];

/// Returns the operation that an update of a workload's service represents.
pub(super) fn update(
    state: &State,
    service: &Service,
    version: u64,
    body: &[u8],
) -> Result<Op, ApiError> {
    let id = service.id;
    let stored = &*service.spec;
    let (sent, extension) = decode(body)?;
    let mut spec = ServiceSpec {
        mode: sent.mode.clone(),
        ..stored.clone()
    };
    let is_forced = sent.task_template.force_update != stored.task_template.force_update;
    let is_unchanged = extension.is_none_or(|sent| is_same(&json(&stored.swarmr), &sent))
        && has_same_settings(stored, sent);
    let is_scaled = spec.replicas() != stored.replicas();
    if is_unchanged && is_forced && !is_scaled {
        return Ok(Op::SteerService {
            id,
            steer: ServiceAction::Restart { seen: version },
        });
    }
    if !is_unchanged || is_forced {
        // Any difference gets the error that names the document.
        spec.task_template.force_update ^= 1;
    }
    let problems = swarmr_spec::validate::validate(&spec);
    let op = Op::UpdateService {
        id,
        version,
        change: Box::new(ServiceChange::Spec(spec)),
        login: None,
    };
    state.check_ownership(&op)?;
    if problems.is_empty() {
        Ok(op)
    } else {
        Err(ApiError::invalid("service", problems))
    }
}

/// Returns Docker's part of a spec, and swarmr's as it was sent.
fn decode(body: &[u8]) -> Result<(ServiceSpec, Option<Value>), ApiError> {
    let mut value: Value = serde_json::from_slice(body).or_else(|_| lenient::parse(body))?;
    let extension = value.as_object_mut().and_then(|it| it.remove("Swarmr"));
    let spec = admit::decode_service(lenient::parse(value.to_string().as_bytes())?)?;
    Ok((spec, extension.filter(|it| !it.is_null())))
}

/// Compares Docker's part of two specs, except for the mode and the counter of forced updates.
fn has_same_settings(stored: &ServiceSpec, mut sent: ServiceSpec) -> bool {
    let mut stored = ServiceSpec {
        swarmr: None,
        ..stored.clone()
    };
    normalise(&mut stored);
    sent.mode.clone_from(&stored.mode);
    sent.task_template.force_update = stored.task_template.force_update;
    // Clients add the tag `latest` and a digest.
    let old = &stored.task_template.container_spec.image;
    let new = &mut sent.task_template.container_spec.image;
    let digest = |reference: &str| reference.split_once('@').map(|it| it.1.to_owned());
    if image::familiar(old) == image::familiar(new)
        && digest(old).is_none_or(|it| Some(it) == digest(new))
    {
        new.clone_from(old);
    }
    is_same(&json(&stored), &json(&sent))
}

fn json(value: &impl serde::Serialize) -> Value {
    serde_json::to_value(value).unwrap_or_default()
}

/// Compares two values as Go does after decoding them, where an absent field equals an empty one.
fn is_same(stored: &Value, sent: &Value) -> bool {
    match (stored, sent) {
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(old, new)| is_same(old, new))
        }
        (Value::Object(_), Value::Object(_) | Value::Null) => {
            let maps = [stored, sent].into_iter().filter_map(Value::as_object);
            maps.flat_map(|it| it.keys()).all(|key| {
                (sent[key].is_null() && DROPPED.contains(&key.as_str()))
                    || is_same(&stored[key], &sent[key])
            })
        }
        _ => stored == sent || (is_trivial(stored) && is_trivial(sent)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmr_spec::{ServiceId, Timestamp};
    use swarmr_state::{Command, DocumentWrite};

    use super::*;

    fn stored() -> Value {
        json!({
            "Name": "web",
            "Labels": {"app": "web"},
            "Mode": {"Replicated": {"Replicas": 1}},
            "TaskTemplate": {"ContainerSpec": {"Image": "nginx", "Privileges": {"NoNewPrivileges": true}}},
            "Swarmr": {"Kubernetes": {"Kind": "Deployment", "Name": "web"}},
        })
    }

    /// Sends what an older Docker client reads back, with one value replaced.
    fn send(pointer: &str, value: Value) -> Option<Op> {
        let id = ServiceId::from_bits(1);
        let spec = serde_json::from_value(stored()).unwrap();
        let effects = vec![Op::CreateService {
            id,
            spec,
            login: None,
        }];
        let write = Box::new(DocumentWrite {
            effects,
            ..DocumentWrite::default()
        });
        let mut state = State::default();
        state.apply(1, Command::new(Timestamp(1), Op::WriteDocuments(write)));
        let mut body = json!({
            "Name": "web",
            "Labels": {"app": "web"},
            "Mode": {"Replicated": {"Replicas": 1}},
            "TaskTemplate": {
                "ContainerSpec": {"Image": "nginx:latest", "Privileges": {"SELinuxContext": null}, "DNSConfig": {}},
                "Resources": {"Limits": {}, "Reservations": {}},
                "Placement": {},
                "ForceUpdate": 0,
            },
        });
        *body.pointer_mut(pointer).unwrap() = value;
        update(
            &state,
            state.service(id).unwrap(),
            1,
            body.to_string().as_bytes(),
        )
        .ok()
    }

    #[test]
    fn scaling_changes_only_the_replicas() {
        let Some(Op::UpdateService { change, .. }) = send("/Mode/Replicated/Replicas", json!(3))
        else {
            panic!("expected an update")
        };
        let mut expected = stored();
        expected["Mode"]["Replicated"]["Replicas"] = json!(3);
        assert_eq!(
            *change,
            ServiceChange::Spec(serde_json::from_value(expected).unwrap())
        );
    }

    #[test]
    fn a_forced_update_is_a_restart() {
        let op = send("/TaskTemplate/ForceUpdate", json!(1));
        assert!(matches!(
            op,
            Some(Op::SteerService {
                steer: ServiceAction::Restart { seen: 1 },
                ..
            })
        ));
    }

    #[test]
    fn other_changes_are_refused() {
        assert_eq!(
            send("/TaskTemplate/ContainerSpec/Image", json!("nginx:2")),
            None
        );
        assert_eq!(send("/Labels", json!({})), None);
        assert_eq!(
            send(
                "/TaskTemplate/Placement",
                json!({"Constraints": ["node.role==worker"]})
            ),
            None
        );
    }
}
