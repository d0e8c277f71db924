//! Findings of `status` about the certificates of HTTP routes.

use swarmr_api_types::status::StatusReport;
use swarmr_spec::routing::CertificateSource;
use swarmr_state::State;

use super::MAX_PROBLEMS;
use super::alerts::{CERTIFICATE_EXPIRED, CERTIFICATE_EXPIRING, CERTIFICATE_FAILING};
use crate::certificates;

pub(super) fn describe(state: &State, report: &mut StatusReport) {
    let now = report.at;
    let mut failing = Vec::new();
    let mut expiring = Vec::new();
    let mut expired = Vec::new();
    for (host, source) in state.certificate_hosts() {
        let info = certificates::describe(state, &host, &source, now);
        let next = suggested_fix(state, &host, &source, info.error.as_deref());
        if let Some(error) = &info.error {
            let verb = if info.not_after.is_some() {
                "renew"
            } else {
                "obtain"
            };
            let retry = info
                .retry_at
                .map(|at| format!(" (next attempt at {})", at.whole_seconds()));
            let retry = retry.unwrap_or_default();
            let what = format!("cannot {verb} the certificate of {host}: {error}{retry}");
            failing.push((host.clone(), what, next.clone()));
        }
        let validity = certificates::served_validity(state, &host, &source);
        if let Some(validity) = validity.filter(|it| it.warn_at() <= now) {
            let end = validity.not_after.whole_seconds();
            let (list, verb) = if end <= now {
                (&mut expired, "expired")
            } else {
                (&mut expiring, "expires")
            };
            let what = format!("the certificate of {host} {verb} at {end}");
            list.push((host, what, next));
        }
    }
    for (kind, found, summary) in [
        (CERTIFICATE_EXPIRED, expired, "have expired"),
        (CERTIFICATE_EXPIRING, expiring, "expire soon"),
        (CERTIFICATE_FAILING, failing, "cannot be issued"),
    ] {
        if found.len() > MAX_PROBLEMS {
            let more = found.len() - MAX_PROBLEMS;
            let warning = format!("{more} more certificates {summary}: see swarmr route ls");
            report.warnings.push(warning);
        }
        for (position, (host, what, next)) in found.into_iter().enumerate() {
            if position < MAX_PROBLEMS {
                report.problem(kind, (&host, None), what, next);
            } else if state.alert(&(kind.id.to_owned(), host.clone())).is_some() {
                // Leaving it out would resolve it.
                report.alert(kind, (&host, None), &what, &next);
            }
        }
    }
}

fn suggested_fix(
    state: &State,
    host: &str,
    source: &CertificateSource,
    error: Option<&str>,
) -> String {
    match source {
        CertificateSource::Acme
            if error.is_some_and(|it| it.contains(certificates::SERVER_UNREACHABLE)) =>
        {
            "check that the managers can connect to the cluster's --acme-directory".to_owned()
        }
        CertificateSource::Acme if state.uses_dns_challenge(host) => format!(
            "check that every manager has lego, and that the cluster's --acme-dns and --acme-dns-secret may \
             change the DNS records of {host}"
        ),
        CertificateSource::Acme => format!(
            "check that {host} resolves to this cluster's nodes and that the ACME server can reach them on \
             port 80; for a private name, give the route tls=cluster"
        ),
        CertificateSource::Cluster => {
            "see the leader's log for details: journalctl -u swarmr".to_owned()
        }
        CertificateSource::Secret(name) => {
            format!("store a new certificate and its key: swarmr secret update {name} FILE")
        }
        CertificateSource::KubernetesSecret(key) => {
            let (namespace, name) = key.split_once('/').unwrap_or(("default", key));
            format!(
                "store a certificate and its key: kubectl -n {namespace} create secret tls {name} --cert FILE --key FILE \
                 --dry-run=client -o yaml | kubectl apply -f -"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Role;
    use swarmr_state::Op;
    use swarmr_state::testing::{add_node, begun_by};

    use super::*;
    use crate::certificates::testing::{
        DAY, apply, at, cluster, create_secret, create_service, fail, issue, pem_for, set_routes,
    };

    fn report(state: &State, seconds: i64) -> StatusReport {
        let mut report = StatusReport {
            at: at(seconds),
            ..StatusReport::default()
        };
        describe(state, &mut report);
        report
    }

    fn alerts(state: &State, seconds: i64) -> Vec<String> {
        let alerts = report(state, seconds).alerts.into_iter();
        alerts.map(|it| format!("{} {}", it.id, it.about)).collect()
    }

    #[test]
    fn an_unreachable_server_is_not_blamed_on_the_host() {
        let mut state = cluster();
        set_routes(&mut state, &["a.test=80,tls=acme"]);
        fail(
            &mut state,
            "a.test",
            "cannot reach the ACME server ca.test",
            0,
        );
        let next = &report(&state, 1).problems[0].next;
        assert!(next.contains("--acme-directory"), "{next}");
    }

    #[test]
    fn a_failing_renewal_is_reported_and_then_its_expiry() {
        let mut state = cluster();
        set_routes(&mut state, &["a.test=80,tls=acme"]);
        assert_eq!(alerts(&state, 0), [""; 0]);
        issue(&mut state, "a.test", CertificateSource::Acme, 0..90 * DAY);
        assert_eq!(alerts(&state, 61 * DAY), [""; 0]);
        fail(&mut state, "a.test", "connection refused", 61 * DAY);
        let failing = "certificate-failing a.test";
        assert_eq!(alerts(&state, 61 * DAY), [failing]);
        assert_eq!(
            report(&state, 61 * DAY).problems[0].what,
            format!(
                "cannot renew the certificate of a.test: connection refused (next attempt at {})",
                at(61 * DAY + 15)
            )
        );
        assert_eq!(
            alerts(&state, 76 * DAY),
            ["certificate-expiring a.test", failing]
        );
        assert_eq!(
            alerts(&state, 90 * DAY),
            ["certificate-expired a.test", failing]
        );
        set_routes(&mut state, &[]);
        assert_eq!(alerts(&state, 90 * DAY), [""; 0]);
    }

    #[test]
    fn a_certificate_from_a_secret_is_reported_before_it_expires() {
        let mut state = cluster();
        create_secret(&mut state, "tls", &pem_for("a.test"));
        set_routes(&mut state, &["a.test=80,tls=secret:tls"]);
        assert_eq!(alerts(&state, 75 * DAY), [""; 0]);
        assert_eq!(alerts(&state, 76 * DAY), ["certificate-expiring a.test"]);
        let next = &report(&state, 76 * DAY).problems[0].next;
        assert!(next.contains("swarmr secret update tls"), "{next}");
    }

    #[test]
    fn a_node_whose_proxy_cannot_serve_is_reported() {
        let mut state = cluster();
        let mut node = add_node(2, Role::Worker);
        node.description.condition.proxy_faults = vec!["port 80 is in use".to_owned()];
        apply(&mut state, Op::AddNode(Box::new(node)));
        let mut report = StatusReport::default();
        super::super::conditions::describe(&state, &Default::default(), &mut report);
        let [alert] = &report.alerts[..] else {
            panic!("{:?}", report.alerts)
        };
        assert_eq!((&*alert.id, &*alert.about), ("proxy-failing", "n2"));
        assert_eq!(
            alert.what,
            "node n2: its proxy cannot serve routes: port 80 is in use"
        );
    }

    #[test]
    fn routes_without_backends_have_alerts_beyond_those_that_are_listed() {
        let mut state = State::default();
        let mut init = begun_by(add_node(1, Role::Manager));
        init.subnet_prefix = 26;
        apply(&mut state, Op::InitCluster(Box::new(init)));
        for number in 0..23 {
            let route = format!("h{number}.test=80");
            let op = create_service(&state, &format!("web{number}"), &[&route]);
            apply(&mut state, op);
        }
        let mut report = StatusReport::default();
        super::super::backends::describe(&state, &mut report);
        assert_eq!((report.alerts.len(), report.problems.len()), (23, 21));
        assert_eq!(
            report.problems[20].what,
            "the routes of 3 more services fail"
        );
    }

    #[test]
    fn many_failures_are_counted_instead_of_listed() {
        let mut state = cluster();
        let hosts: Vec<_> = (0..23).map(|number| format!("h{number}.test")).collect();
        let routes: Vec<_> = hosts.iter().map(|it| format!("{it}=80,tls=acme")).collect();
        set_routes(
            &mut state,
            &Vec::from_iter(routes.iter().map(String::as_str)),
        );
        for host in &hosts {
            fail(&mut state, host, "no", 0);
        }
        let report = report(&state, 1);
        assert_eq!(report.problems.len(), 20);
        assert_eq!(
            report.warnings,
            ["3 more certificates cannot be issued: see swarmr route ls"]
        );
    }
}
