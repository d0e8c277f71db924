//! Remote clients: registration, expiry and persistence in snapshots.

use swarmr_spec::ClientId;
use swarmr_spec::remote::ClientRole;

use super::rules::rejected;
use super::*;
use crate::objects::rejected::{Kind, Rejected};

fn client(id: u128, expires_at: i64) -> Op {
    Op::CreateClient {
        id: ClientId::from_bits(id),
        name: "alice".to_owned(),
        role: ClientRole::Viewer,
        expires_at: Timestamp(expires_at),
        namespaces: swarmr_spec::namespace::NamespaceRoles::default(),
    }
}

#[test]
fn snapshot_keeps_the_remote_api_settings() {
    let mut log = Log::started();
    let own =
        serde_json::json!({"RemoteAPI": {"Port": 2376, "Names": ["a"]}, "OperatorMounts": ["/a"]});
    let spec = ClusterSpec {
        swarmr: serde_json::from_value(own).unwrap(),
        ..ClusterSpec::default()
    };
    let version = log.state.cluster().unwrap().meta.version;
    log.apply(Op::UpdateCluster {
        version,
        spec: Box::new(spec.clone()),
        worker_token: None,
        manager_token: None,
        unlock_key: None,
    });
    let again = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert_eq!(again.cluster().unwrap().spec, spec);
    assert_eq!(
        again.cluster().unwrap().spec.remote_api().unwrap().port,
        2376
    );
}

#[test]
fn client_name_is_reusable_after_revocation() {
    let mut log = Log::started();
    let first = ClientId::from_bits(1);
    let second = ClientId::from_bits(2);
    let expires_at = log.now + 10_000;
    let created = log.apply(client(1, expires_at));
    assert_eq!(log.apply(client(1, expires_at)), created, "proposed again");
    let taken = Rejected::NameTaken {
        kind: Kind::Client,
        name: "alice".to_owned(),
    };
    assert_eq!(rejected(log.apply(client(2, expires_at))), taken);

    let again = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert_eq!(again.client(first), log.state.client(first));
    assert!(again.client(first).is_some());

    log.now = expires_at;
    log.apply(client(2, i64::MAX));
    assert!(log.state.client(first).is_none(), "it has expired");
    let remove = Op::RemoveClient { id: second };
    assert_eq!(log.apply(remove.clone()), Reply::Done);
    assert_eq!(log.state.clients().count(), 0);
    assert!(matches!(
        rejected(log.apply(remove)),
        Rejected::NotFound { .. }
    ));
}
