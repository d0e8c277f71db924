//! The selector services and network policies that Kubernetes owns.

use swarmr_spec::kubernetes::{NETWORK, Workload, WorkloadKind};

use super::super::assignment_deltas::Sessions;
use super::*;
use crate::objects::pod::TaskMetadata;
use crate::{DocumentChange, DocumentWrite};

const KUBE: u128 = 3;

pub(super) fn kube_cluster() -> Log {
    let mut log = cluster();
    accepted(create_network(&mut log, KUBE, NETWORK, "10.8.0.0/16"));
    log
}

pub(super) fn owned(name: &str, labels: &str, ports: &[&str]) -> SelectorServiceSpec {
    SelectorServiceSpec {
        kubernetes: true,
        network: NETWORK.to_owned(),
        ..selector(name, labels, ports)
    }
}

/// Returns a workload whose pods have the label `app=NAME` and declare port 9100.
pub(super) fn workload(name: &str, kind: WorkloadKind) -> ServiceSpec {
    let mut spec = on_network(named(name), KUBE);
    let labels = &mut spec.task_template.container_spec.labels;
    labels.insert("app".to_owned(), name.to_owned());
    let template = json!({"spec": {"containers": [{"ports": [{"containerPort": 9100}]}]}});
    spec.swarmr.get_or_insert_default().kubernetes = Some(Box::new(Workload {
        kind,
        name: name.to_owned(),
        template: template.to_string().into(),
        subdomain: "peers".to_owned(),
        ..Workload::default()
    }));
    spec
}

impl Log {
    pub(super) fn write_documents(
        &mut self,
        changes: Vec<DocumentChange>,
        effects: Vec<Op>,
    ) -> Reply {
        self.apply(Op::WriteDocuments(Box::new(DocumentWrite {
            changes,
            effects,
            seen: self.state.index(),
            guards: Vec::new(),
        })))
    }

    pub(super) fn expose(&mut self, specs: &[SelectorServiceSpec]) -> Reply {
        let effects = specs
            .iter()
            .map(|it| write_selector(&self.state, it.clone()));
        self.write_documents(Vec::new(), effects.collect())
    }

    /// Creates a workload with running pods on node 1.
    pub(super) fn run_pods(&mut self, id: u128, spec: ServiceSpec, replicas: u64) {
        accepted(self.write_documents(
            Vec::new(),
            vec![Op::CreateService {
                id: service(id),
                spec: Box::new(spec),
                login: None,
            }],
        ));
        for slot in 1..=replicas {
            self.running(slot.into(), id, slot);
        }
    }

    fn members_of(&self, name: &str) -> Vec<crate::assignment::SelectorMember> {
        let selector = self.state.selector_service(name).unwrap();
        self.state.assigned_selector(selector).unwrap().members
    }
}

#[test]
fn a_service_shares_its_name_with_a_workload_but_not_with_a_swarm_service() {
    let mut log = kube_cluster();
    log.run_pods(1, workload("web", WorkloadKind::Deployment), 1);
    accepted(log.expose(&[
        owned("web", "app=web", &["80"]),
        owned("db", "app=db", &["80"]),
    ]));
    log.run_pods(2, workload("db", WorkloadKind::Deployment), 1);
    assert_eq!(
        (log.members_of("web").len(), log.members_of("db").len()),
        (1, 1)
    );
    log.start(3, app("cache", "cache"));
    refused(log.expose(&[owned("cache", "app=cache", &["80"])]), "cache");
}

#[test]
fn no_selector_means_no_members_and_an_external_name_has_no_address() {
    let mut log = kube_cluster();
    log.run_pods(1, workload("web", WorkloadKind::Deployment), 1);
    accepted(log.expose(&[owned("manual", "", &["80"])]));
    assert_eq!(log.members_of("manual"), []);
    let free = log.state.network(network(KUBE)).unwrap().free();
    accepted(log.expose(&[SelectorServiceSpec {
        external_name: "db.example.com".to_owned(),
        ..owned("manual", "app=web", &[])
    }]));
    assert_eq!(log.members_of("manual"), []);
    assert_eq!(log.state.selector_service("manual").unwrap().address, None);
    assert_eq!(log.state.network(network(KUBE)).unwrap().free(), free + 1);
}

#[test]
fn a_requested_address_must_be_free_and_in_the_network() {
    let mut log = kube_cluster();
    let at = |name: &str, address: &str| SelectorServiceSpec {
        address: Some(address.parse().unwrap()),
        ..owned(name, "app=web", &["80"])
    };
    for _ in 0..2 {
        accepted(log.expose(&[at("dns", "10.8.0.10")]));
    }
    refused(log.expose(&[at("other", "10.8.0.10")]), "already allocated");
    for outside in ["10.96.0.10", "10.8.0.0", "10.8.255.255"] {
        refused(log.expose(&[at("other", outside)]), "not a usable address");
    }
    accepted(log.expose(&[at("dns", "10.8.0.11"), at("other", "10.8.0.10")]));
    let address = log.state.selector_service("dns").unwrap().address;
    assert_eq!(address, Some(Ipv4Addr::new(10, 8, 0, 11)));
}

#[test]
fn a_pod_has_a_host_name_only_under_its_subdomain() {
    let mut log = kube_cluster();
    log.run_pods(1, workload("db", WorkloadKind::StatefulSet), 2);
    accepted(log.expose(&[
        owned("peers", "app=db", &[]),
        owned("db", "app=db", &["80"]),
    ]));
    let names = |name| Vec::from_iter(log.members_of(name).into_iter().map(|it| it.hostname));
    assert_eq!(names("peers"), ["db-0", "db-1"]);
    assert_eq!(names("db"), ["", ""]);
}

#[test]
fn services_and_policies_follow_the_labels_of_single_pods() {
    let mut log = kube_cluster();
    let mut sessions = Sessions::default();
    let first = "statefulset.kubernetes.io/pod-name=db-0";
    accepted(log.expose(&[
        owned("first", first, &["80"]),
        owned("primary", "role=primary", &["80"]),
    ]));
    accepted(log.policy(("primary", "role=primary"), &["tasks=app=db"], &[]));
    sessions.sync(&log.state);
    log.run_pods(1, workload("db", WorkloadKind::StatefulSet), 2);
    log.run_pods(2, workload("web", WorkloadKind::Deployment), 2);
    sessions.sync(&log.state);
    let tasks = |log: &Log, name| Vec::from_iter(log.members_of(name).iter().map(|it| it.task));
    assert_eq!(tasks(&log, "first"), [task_of(1, 1)]);
    for task in [task_of(1, 2), task_of(2, 1)] {
        for role in [Some("primary"), None] {
            let metadata = Box::new(TaskMetadata {
                labels: [("role".to_owned(), role.map(str::to_owned))].into(),
                ..TaskMetadata::default()
            });
            accepted(log.write_documents(Vec::new(), vec![Op::SetTaskMetadata { task, metadata }]));
            sessions.sync(&log.state);
            assert_eq!(tasks(&log, "primary"), Vec::from_iter(role.map(|_| task)));
            assert_eq!(log.assigned(1).policies.len(), usize::from(role.is_some()));
        }
    }
}

#[test]
fn a_pod_on_the_host_network_is_a_member_on_its_declared_ports() {
    let mut log = kube_cluster();
    let mut sessions = Sessions::default();
    accepted(log.expose(&[owned("exporter", "app=exporter", &["80:9100", "22"])]));
    let mut deny = write_policy(&log.state, ("deny", ""), &["nodes"], &[]);
    if let Op::WriteNetworkPolicy { spec, .. } = &mut deny {
        spec.kubernetes = true;
    }
    accepted(log.write_documents(Vec::new(), vec![deny]));
    sessions.sync(&log.state);
    assert!(log.assigned(2).networks.is_empty());

    let mut spec = workload("exporter", WorkloadKind::Deployment);
    "host".clone_into(&mut spec.task_template.networks[0].target);
    log.run_pods(1, spec, 1);
    sessions.sync(&log.state);
    let assignment = log.assigned(2);
    let member = &assignment.selectors[0].members[0];
    let address = log.state.node(node(1)).unwrap().data_path_addr;
    assert_eq!((member.address, member.on_host), (address, true));
    assert_eq!(member.targets, [Some(9100), None]);
    assert!(log.assigned(1).policies.is_empty());
    refused(
        log.policy(("native", ""), &["nodes"], &[]),
        "the host network",
    );

    accepted(log.write_documents(Vec::new(), vec![Op::RemoveService { id: service(1) }]));
    sessions.sync(&log.state);
    assert!(log.assigned(2).networks.is_empty());
}
