//! Cluster-wide registry credentials, which are tried after a service's own.

use swarmr_spec::secret::SecretPayload;

use super::*;
use crate::assignment::{AssignedLogin, Stamp};
use crate::objects::registry::Credential;
use crate::objects::registry_auth::RegistryAuth;

fn set_registry(registry: &str, password: &'static str) -> Op {
    Op::SetRegistry {
        name: registry.to_owned(),
        credential: Credential::Login {
            username: "robot".to_owned(),
            auth: SecretPayload::new(password),
        },
    }
}

fn assigned(log: &Log) -> Vec<AssignedLogin> {
    let assigned = log.state.assignment(node(1), Stamp::default(), &[].into());
    assigned.unwrap().logins
}

fn login(of: u128, auth: Option<&'static str>, helper: Option<&str>) -> AssignedLogin {
    AssignedLogin {
        service: service(of),
        registry: "a.b".to_owned(),
        auth: auth.map(SecretPayload::new),
        helper: helper.map(str::to_owned),
    }
}

#[test]
fn the_clusters_login_follows_that_of_a_service() {
    let mut log = Log::started();
    log.ready(1);
    log.create(1, image(named("web"), "a.b/web:1"));
    log.apply(Op::CreateService {
        id: service(2),
        spec: Box::new(image(named("own"), "a.b/own:1")),
        login: Some(RegistryAuth {
            registry: "a.b".to_owned(),
            auth: SecretPayload::new("own"),
        }),
    });
    log.placed(1, 1, 1, 1);
    log.placed(2, 2, 1, 1);
    let own = login(2, Some("own"), None);
    assert_eq!(assigned(&log), std::slice::from_ref(&own));

    log.apply(set_registry("c.d", "other"));
    let before = log.state.touched().assignments();
    log.apply(set_registry("a.b", "first"));
    assert!(
        log.state.touched().assignments() > before,
        "assignments were not marked as changed"
    );
    assert_eq!(
        assigned(&log),
        [
            login(1, Some("first"), None),
            own.clone(),
            login(2, Some("first"), None)
        ]
    );
    log.apply(Op::SetRegistry {
        name: "a.b".to_owned(),
        credential: Credential::Helper("cloud".to_owned()),
    });
    assert_eq!(
        assigned(&log),
        [
            login(1, None, Some("cloud")),
            own.clone(),
            login(2, None, Some("cloud"))
        ]
    );

    let again = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert!(again.registries().eq(log.state.registries()));
    let remove = Op::RemoveRegistry {
        name: "a.b".to_owned(),
    };
    assert_eq!(log.apply(remove.clone()), Reply::Done);
    assert_eq!(assigned(&log), [own]);
    assert!(matches!(log.apply(remove), Reply::Rejected(_)));
}
