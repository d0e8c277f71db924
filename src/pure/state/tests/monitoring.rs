//! Replicated monitoring state: alerts, webhooks and the time of the last backup.

use swarmr_spec::Nanos;
use swarmr_spec::secret::SecretPayload;

use super::*;
use crate::objects::alert::{Alert, Severity};
use crate::objects::webhook::{Delivered, WebhookFormat, WebhookSpec};

pub(super) fn alert(id: &str, about: &str) -> Alert {
    Alert {
        id: id.to_owned(),
        severity: Severity::Warning,
        about: about.to_owned(),
        since: Timestamp(5),
        raised_at: Timestamp::default(),
        what: format!("{about} is down"),
        next: "start it".to_owned(),
    }
}

pub(super) fn create_webhook(name: &str) -> Op {
    Op::CreateWebhook {
        name: name.to_owned(),
        want: WebhookSpec {
            url: "https://hooks.example/a".to_owned(),
            events: vec!["alert".to_owned()],
            secret: Some(SecretPayload::new("a key")),
            format: WebhookFormat::Json,
            authorization_secret: None,
        },
    }
}

pub(super) fn delivered(name: &str, until: Timestamp) -> Op {
    let progress = Delivered {
        until,
        trouble: "it answers 500".to_owned(),
    };
    Op::NoteDeliveries(vec![(name.to_owned(), progress)])
}

#[test]
fn alert_fires_until_resolved_and_survives_a_snapshot() {
    let mut log = Log::started();
    let h2 = alert("node-down", "h2");
    let h3 = alert("node-down", "h3");
    log.apply(Op::ChangeAlerts {
        raised: vec![h2.clone(), h3.clone()],
        ended: Vec::new(),
    });
    log.apply(Op::ChangeAlerts {
        raised: vec![h3.clone()],
        ended: vec![h2.key()],
    });
    log.apply(Op::NoteBackup);
    let again = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    for state in [&log.state, &again] {
        let firing: Vec<_> = state.alerts().map(|it| it.key()).collect();
        assert_eq!(firing, [h3.key()]);
        assert_eq!(state.backed_up_at(), Some(state.clock()));
    }
}

#[test]
fn deliveries_resume_and_never_move_back() {
    let mut log = Log::started();
    assert!(matches!(
        log.apply(create_webhook("ops")),
        Reply::Written { .. }
    ));
    assert!(matches!(
        log.apply(create_webhook("ops")),
        Reply::Rejected(_)
    ));
    let until = |log: &Log| log.state.webhook("ops").unwrap().progress.until;
    let created_at = until(&log);
    assert_eq!(
        created_at,
        log.state.webhook("ops").unwrap().meta.created_at
    );

    let later = created_at + Nanos(10);
    log.apply(delivered("ops", later));
    log.apply(delivered("ops", created_at));
    log.apply(delivered("nobody", later));
    assert_eq!(until(&log), later);
    let again = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert!(again.webhooks().eq(log.state.webhooks()));

    let remove = Op::RemoveWebhook {
        name: "ops".to_owned(),
    };
    assert_eq!(log.apply(remove.clone()), Reply::Done);
    assert!(matches!(log.apply(remove), Reply::Rejected(_)));
}

#[test]
fn webhook_count_is_limited() {
    let mut log = Log::started();
    let mut create = |number: usize| log.apply(create_webhook(&format!("ops-{number}")));
    let refused = (0..1_000).find_map(|number| match create(number) {
        Reply::Rejected(refused) => Some((number, refused.to_string())),
        _ => None,
    });
    let (count, why) = refused.unwrap();
    assert!(why.contains(&format!("there are {count} already")), "{why}");
}
