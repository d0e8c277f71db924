//! Status findings about Ingresses whose Service or port is missing.

use swarmr_api_types::status::StatusReport;
use swarmr_kube_lower::broken_ingresses;
use swarmr_kube_model::Kind;
use swarmr_spec::namespace::{qualify, short_name};
use swarmr_state::objects::alert::INGRESS_PREFIX;
use swarmr_state::{DocumentKey, State};

use super::alerts::ROUTE_WITHOUT_BACKENDS;
use super::summarize_excess;

/// Keeps the findings until their inputs change, so that an idle leader parses no Ingress.
#[derive(Debug, Default)]
pub(super) struct IngressFindings {
    written: [u64; 3],
    broken: Vec<(DocumentKey, String)>,
}

impl IngressFindings {
    pub(super) fn add_to(&mut self, state: &State, report: &mut StatusReport) {
        let inputs = [Kind::Ingress, Kind::IngressClass, Kind::Service];
        let written = inputs.map(|kind| state.documents_written(kind.key()));
        if written != self.written {
            self.written = written;
            self.broken = broken_ingresses(state, state);
        }
        describe(&self.broken, report);
    }
}

pub(super) fn describe(broken: &[(DocumentKey, String)], report: &mut StatusReport) {
    let first = report.problems.len();
    for (key, what) in broken {
        let about = qualify(&key.namespace, &format!("{INGRESS_PREFIX}{}", key.name));
        let next = "add the Service or its port, or correct the Ingress".to_owned();
        report.problem(ROUTE_WITHOUT_BACKENDS, (&about, None), what.clone(), next);
    }
    summarize_excess(
        report,
        first,
        "Ingresses lack a Service or its port",
        "see kubectl describe ingress --all-namespaces",
    );
}

/// Returns the key of the Ingress that an alert is about, if it is about one.
pub(super) fn subject(state: &State, about: &str) -> Option<DocumentKey> {
    let namespace = state.namespace_of(about);
    let name = short_name(namespace, about).strip_prefix(INGRESS_PREFIX)?;
    Some(DocumentKey::new(Kind::Ingress.key(), namespace, name))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use swarmr_spec::secret::SecretPayload;
    use swarmr_state::{DocumentChange, DocumentContent, DocumentWrite, Op};

    use super::*;
    use crate::certificates::testing::{apply, cluster};

    fn write(state: &mut State, kind: Kind, spec: Option<Value>) {
        let key = DocumentKey::new(kind.key(), "default", "web");
        let metadata = json!({"namespace": "default", "name": "web"});
        let object = spec.map(|spec| json!({"metadata": metadata, "spec": spec}));
        let change = DocumentChange {
            version: state.document(&key).map(|document| document.meta.version),
            key,
            content: object.map(|object| DocumentContent {
                body: SecretPayload::new(object.to_string()),
                ..DocumentContent::default()
            }),
        };
        let op = Op::WriteDocuments(Box::new(DocumentWrite {
            changes: vec![change],
            effects: Vec::new(),
            seen: state.index(),
            guards: Vec::new(),
        }));
        apply(state, op);
    }

    #[test]
    fn removing_the_service_of_an_ingress_is_a_problem() {
        let mut state = cluster();
        let service = json!({"ports": [{"port": 80, "protocol": "TCP"}]});
        write(&mut state, Kind::Service, Some(service));
        let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
        let ingress = json!({"defaultBackend": backend});
        write(&mut state, Kind::Ingress, Some(ingress));
        let mut findings = IngressFindings::default();
        let mut report = StatusReport::default();
        findings.add_to(&state, &mut report);
        assert!(report.problems.is_empty());

        write(&mut state, Kind::Service, None);
        findings.add_to(&state, &mut report);
        assert_eq!(report.problems.len(), 1);
        let key = subject(&state, &report.alerts[0].about).unwrap();
        assert!(state.document(&key).is_some());

        // Other writes do not repeat the search.
        findings.broken.clear();
        write(&mut state, Kind::ConfigMap, Some(json!({})));
        findings.add_to(&state, &mut report);
        assert!(findings.broken.is_empty());
    }
}
