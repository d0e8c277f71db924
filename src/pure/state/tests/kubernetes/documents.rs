//! Atomic writes, guards, indexes, audit records and restricted views of documents.

use swarmr_spec::OperationId;

use super::super::isolation::operator_in;
use super::*;
use crate::{Document, DocumentScope, Origin, token_key_document};

fn paths<'a>(documents: impl Iterator<Item = &'a std::sync::Arc<Document>>) -> Vec<String> {
    documents.map(|it| it.key.path()).collect()
}

fn is_retried(reply: &Reply) -> bool {
    matches!(reply, Reply::Rejected(Rejected::DocumentChanged { .. }))
}

#[test]
fn documents_are_listed_by_resource_and_namespace() {
    let mut log = kubernetes_cluster();
    for path in [
        "secrets/team/b",
        "configmaps/team/b",
        "configmaps/team/a",
        "configmaps/default/c",
        "nodes//n1",
    ] {
        accepted(log.store(path, json!({})));
    }
    let before = log.state.clone();
    assert_eq!(
        paths(before.documents("configmaps", None)),
        ["default/c", "team/a", "team/b"]
    );
    assert_eq!(
        paths(before.documents("configmaps", Some("default"))),
        ["default/c"]
    );
    assert_eq!(
        paths(before.documents_in("team")),
        ["team/a", "team/b", "team/b"]
    );
    assert_eq!(
        before.document_by_uid("uid of nodes n1").unwrap().json(),
        json!({})
    );
    refused(
        log.store("secrets/absent/a", json!({})),
        "namespace absent not found",
    );

    log.store("configmaps/team/a", Value::Null);
    let changes = log.state.changed_documents(&before, "configmaps");
    assert_eq!(
        changes,
        [(before.document(&key("configmaps/team/a")), None)]
    );
    assert_eq!(log.state.changed_documents(&before, "secrets"), []);
    assert_eq!(log.state.documents_written("configmaps"), log.state.index());
    assert_eq!(log.state.document_by_uid("uid of configmaps team/a"), None);
}

#[test]
fn a_write_needs_the_version_that_was_read() {
    let mut log = kubernetes_cluster();
    let create = write(
        vec![change(&log.state, key("secrets/team/a"), &json!(1))],
        Vec::new(),
    );
    accepted(log.apply(create.clone()));
    assert!(is_retried(&log.apply(create)));
    let update = write(
        vec![change(&log.state, key("secrets/team/a"), &json!(2))],
        Vec::new(),
    );
    log.store("secrets/team/a", json!(3));
    assert!(is_retried(&log.apply(update)));
}

#[test]
fn a_guard_sees_writes_and_removals_also_after_a_snapshot() {
    let mut log = kubernetes_cluster();
    log.store("ingresses/team/a", json!({}));
    let seen = log.state.index();
    log.store("ingresses/team/a", Value::Null);
    log.state = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    for (resource, namespace, fails) in [
        ("ingresses", "team", true),
        ("ingresses", "", true),
        ("ingresses", "default", false),
        ("services", "team", false),
    ] {
        let guards = vec![DocumentScope {
            resource: resource.to_owned(),
            namespace: namespace.to_owned(),
        }];
        let reply = log.apply(Op::WriteDocuments(Box::new(DocumentWrite {
            seen,
            guards,
            ..DocumentWrite::default()
        })));
        assert_eq!(is_retried(&reply), fails, "{resource} in {namespace:?}");
    }
}

#[test]
fn a_failed_effect_undoes_the_documents_and_the_other_effects() {
    let mut log = kubernetes_cluster();
    for (last, reason) in [
        (Op::RemoveService { id: service(9) }, "not found"),
        (Op::NoteBackup, "cannot include"),
    ] {
        let changes = vec![change(
            &log.state,
            key("deployments.apps/team/web"),
            &json!({}),
        )];
        let effects = vec![
            put(&log.state, workload(WorkloadKind::Deployment, "a")),
            last,
        ];
        refused(log.apply(write(changes, effects)), reason);
        assert_eq!(
            (
                log.state.all_documents().count(),
                log.state.services().len()
            ),
            (0, 0)
        );
    }
}

#[test]
fn the_indexes_follow_each_write() {
    let mut log = kubernetes_cluster();
    let mut marked = change(&log.state, key("secrets/team/a"), &json!({}));
    let content = marked.content.as_mut().unwrap();
    content.deleting = true;
    content.owners = vec!["u".to_owned()];
    content.warnings = vec!["w".to_owned()];
    log.apply(write(vec![marked], Vec::new()));
    let counts = |it: &State| {
        [
            it.deleting_documents().count(),
            it.owned_documents().count(),
            it.warned_documents().count(),
        ]
    };
    assert_eq!(counts(&log.state), [1; 3]);
    log.store("secrets/team/a", json!({}));
    assert_eq!(counts(&log.state), [0; 3]);
}

#[test]
fn the_total_size_is_limited_but_a_full_store_can_shrink() {
    let mut log = kubernetes_cluster();
    let body = SecretPayload::new(vec![0; 1 << 20]);
    let mut large = |number: usize| {
        let mut large = change(
            &log.state,
            key(&format!("secrets/team/s{number}")),
            &json!({}),
        );
        large.content.as_mut().unwrap().body = body.clone();
        log.apply(write(vec![large], Vec::new()))
    };
    (1..512).for_each(|number| accepted(large(number)));
    refused(large(512), "512 MiB");
    accepted(large(1));
    let smaller = change(&log.state, key("secrets/team/s1"), &json!({}));
    accepted(log.apply(write(vec![smaller], Vec::new())));
}

#[test]
fn an_audit_record_names_the_document_and_a_lost_race_leaves_none() {
    let mut log = kubernetes_cluster();
    let op = write(
        vec![change(
            &log.state,
            key("secrets/team/db"),
            &json!("hunter2"),
        )],
        Vec::new(),
    );
    assert!(op.is_audited() && op.takes_room() && !format!("{op:?}").contains("hunter2"));
    for operation in [1, 2] {
        let origin = Origin {
            operation: OperationId::from_bits(operation),
            digest: 0,
            by: "alice".to_owned(),
            from: "socket".to_owned(),
            manager: node(1),
        };
        let command = Command {
            origin: Some(Box::new(origin)),
            ..Command::new(log.state.clock(), op.clone())
        };
        log.state.apply(log.state.index() + 1, command);
    }
    let entries: Vec<_> = log.state.trail().entries().collect();
    let [entry] = entries[..] else {
        panic!("{entries:?}")
    };
    assert_eq!(
        (&*entry.record.action, &*entry.record.name),
        ("secrets create", "team/db")
    );
    assert!(!entry.json.contains("hunter2"));

    let lease = change(
        &log.state,
        key("leases.coordination.k8s.io/team/a"),
        &json!({}),
    );
    assert!(!write(vec![lease.clone()], Vec::new()).is_audited());
    assert!(write(vec![lease], vec![Op::RemoveService { id: service(1) }]).is_audited());
    assert!(
        !write(
            vec![change(&log.state, key("secrets/team/db"), &Value::Null)],
            Vec::new()
        )
        .takes_room()
    );
}

#[test]
fn a_restricted_view_has_only_its_namespaces_documents() {
    let mut log = kubernetes_cluster();
    log.store("secrets/team/own", json!({}));
    log.store("secrets/default/other", json!({}));
    log.apply(write(
        vec![change(&log.state, token_key_document(), &json!(1))],
        Vec::new(),
    ));
    assert_eq!(log.state.token_key(), Some(&b"1"[..]));
    let view = log.state.restricted_to(&operator_in("team"));
    assert_eq!(paths(view.all_documents()), ["team/own"]);
    assert_eq!(view.token_key(), None);
}

#[test]
fn a_namespace_is_removed_only_without_documents() {
    let mut log = kubernetes_cluster();
    log.store("namespaces//team", json!({}));
    log.store("secrets/team/a", json!({}));
    let remove = Op::RemoveNamespace {
        name: "team".to_owned(),
    };
    refused(log.apply(remove.clone()), "kubectl delete namespace team");
    let last = change(&log.state, key("secrets/team/a"), &Value::Null);
    accepted(log.apply(write(vec![last], vec![remove])));
    assert_eq!(log.state.all_documents().count(), 0);
}
