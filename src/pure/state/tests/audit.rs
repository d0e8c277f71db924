//! Idempotent writes and the tamper-evident audit log.

use swarmr_spec::{OperationId, TokenId};

use super::*;
use crate::audit::file::{examine, last_number, line, records};
use crate::audit::log::AuditLog;
use crate::audit::record::{Link, Record};
use crate::command::ServiceAction;
use crate::command::origin::{Access, Origin, Refusal};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::token::JoinToken;

fn origin(operation: u128) -> Origin {
    Origin {
        operation: OperationId::from_bits(operation),
        digest: 0,
        by: "alice".to_owned(),
        from: "192.0.2.7".to_owned(),
        manager: node(1),
    }
}

impl Log {
    fn submit(&mut self, origin: Origin, op: Op) -> Reply {
        self.now += 1_000;
        let command = Command {
            origin: Some(Box::new(origin)),
            ..Command::new(Timestamp(self.now), op)
        };
        self.state.apply(self.state.index() + 1, command)
    }

    fn submit_create(&mut self, operation: u128, id: u128, name: &str) -> Reply {
        let create = Op::CreateService {
            login: None,
            id: service(id),
            spec: Box::new(named(name)),
        };
        self.submit(origin(operation), create)
    }

    fn record(&self, operation: u128) -> &Record {
        let operation = OperationId::from_bits(operation);
        &self.state.trail().find(operation).expect("a record").record
    }
}

#[test]
fn request_is_applied_once() {
    let mut log = Log::started();
    let created = log.submit_create(1, 1, "web");
    let Reply::Written { version } = created else {
        panic!("{created:?}");
    };
    // First an internal re-proposal after a lost reply, then a client's retry with a new object ID.
    assert_eq!(log.submit_create(1, 1, "web"), created);
    let operation = OperationId::from_bits(1);
    let again = Reply::Rejected(Rejected::DoneBefore { operation });
    assert_eq!(log.submit_create(1, 2, "web"), again);
    assert_eq!(log.state.services().count(), 1);

    let remove = Op::RemoveService { id: service(1) };
    assert_eq!(log.submit(origin(2), remove.clone()), Reply::Done);
    assert_eq!(log.submit(origin(2), remove), Reply::Done);
    assert_eq!(
        log.submit_create(1, 1, "web"),
        created,
        "it was removed since"
    );
    assert_eq!(log.state.services().count(), 0);

    let record = log.record(1);
    assert_eq!((&*record.action, &*record.name), ("service create", "web"));
    assert_eq!(record.object, service(1).to_string());
    assert_eq!(record.version, Some(version));
    assert_eq!(&*log.record(2).name, "web");
}

#[test]
fn rejected_request_is_recorded() {
    let mut log = Log::started();
    log.submit_create(1, 1, "web");
    let refused = log.submit_create(2, 2, "web");
    let taken = Rejected::NameTaken {
        kind: Kind::Service,
        name: "web".to_owned(),
    };
    assert_eq!(refused, Reply::Rejected(taken.clone()));
    log.apply(Op::RemoveService { id: service(1) });
    assert_eq!(log.submit_create(2, 3, "web"), refused);
    assert_eq!(log.record(2).refused, Some(taken));
}

#[test]
fn key_identifies_one_request() {
    let mut log = Log::started();
    log.submit_create(1, 1, "web");
    let with = |digest| Origin {
        digest,
        ..origin(2)
    };
    let stop = Op::SteerService {
        id: service(1),
        steer: ServiceAction::Stop,
    };
    let stopped = log.submit(with(1), stop.clone());
    assert_eq!(log.submit(with(1), stop), stopped);
    let remove = Op::RemoveService { id: service(1) };
    let operation = OperationId::from_bits(2);
    let refused = Reply::Rejected(Rejected::KeyInUse { operation });
    assert_eq!(log.submit(with(2), remove), refused);
    assert_eq!(log.state.services().count(), 1);
}

#[test]
fn actions_are_named_after_commands_and_contain_no_secret() {
    let mut log = Log::started();
    log.submit_create(1, 1, "web");
    let steer = Op::SteerService {
        id: service(1),
        steer: ServiceAction::Stop,
    };
    log.submit(origin(2), steer);
    let token = JoinToken {
        id: TokenId::from_bits(1),
        label: "rack-7".to_owned(),
        role: Role::Worker,
        text: "SWMTKN-1-digest-secret".to_owned(),
        created_at: Timestamp(0),
        expires_at: None,
        uses: None,
        used: 0,
    };
    log.submit(origin(3), Op::CreateToken(Box::new(token)));
    let drain = Op::UpdateNode {
        id: node(1),
        version: log.state.node(node(1)).unwrap().meta.version,
        spec: swarmr_spec::NodeSpec {
            role: Role::Manager,
            availability: Availability::Drain,
            ..Default::default()
        },
        drain_limit: None,
    };
    log.submit(origin(4), drain);
    let named: Vec<(&str, &str)> = (2..=4)
        .map(|operation| log.record(operation))
        .map(|record| (&*record.action, &*record.name))
        .collect();
    let expected = [
        ("service stop", "web"),
        ("token create", "rack-7"),
        ("node drain", "n1"),
    ];
    assert_eq!(named, expected);
    let written = format!("{:?}", log.state.trail());
    assert!(!written.contains("SWMTKN"), "{written}");
}

#[test]
fn a_refused_role_leaves_one_record() {
    let mut log = Log::started();
    let refusals = vec![Refusal {
        origin: origin(1),
        request: "POST /services/create".to_owned(),
        why: "no".to_owned(),
    }];
    log.apply(Op::NoteRefusals(refusals.clone()));
    log.apply(Op::NoteRefusals(refusals));
    assert_eq!(log.state.trail().head().number, 1);
    let why = "no".to_owned();
    assert_eq!(log.record(1).refused, Some(Rejected::Denied { why }));
}

#[test]
fn an_access_leaves_one_record_in_either_form() {
    let mut log = Log::started();
    let access = |operation| Access {
        origin: origin(operation),
        action: "exec".to_owned(),
        name: "web on one: sh".to_owned(),
    };
    log.apply(Op::NoteRefusals(vec![access(1).lowered()]));
    log.apply(Op::NoteAccesses(vec![access(2), access(2)]));
    assert_eq!(log.state.trail().head().number, 2);
    let expected = ("exec", "web on one: sh");
    assert_eq!(log.record(1).lowered_access(), Some(expected));
    let record = log.record(2);
    assert_eq!((&*record.action, record.name.as_str()), expected);
    assert_eq!(record.refused, None);
}

#[test]
fn oldest_records_are_evicted_and_the_cutoff_is_kept() {
    let mut log = Log::started();
    let remove = || Op::RemoveService { id: service(9) };
    log.submit_create(1, 1, "web");
    let created_at = log.record(1).at;
    for operation in 2..=AuditLog::LENGTH {
        log.submit(origin(operation as u128), remove());
    }
    assert_eq!(log.state.trail().forgotten(), None);
    let last = AuditLog::LENGTH as u128 + 1;
    log.submit(origin(last), remove());
    let audit_log = log.state.trail();
    assert_eq!(audit_log.forgotten(), Some(created_at));
    assert!(audit_log.find(OperationId::from_bits(1)).is_none());
    assert_eq!(audit_log.entries().count(), AuditLog::LENGTH);
    assert_eq!(audit_log.head().number, AuditLog::LENGTH as u64 + 1);

    let restored = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert_eq!(restored.trail().head(), audit_log.head());
    assert_eq!(restored.trail().forgotten(), Some(created_at));
    assert!(restored.trail().is_indexed());
}

/// Returns an audit log with a few records, and the lines of all but the last two.
fn log_with_lines() -> (AuditLog, Vec<String>) {
    let mut log = Log::started();
    for operation in 1..=8 {
        log.submit_create(operation, operation, &format!("s{operation}"));
    }
    let audit_log = log.state.trail().clone();
    let lines = audit_log
        .entries()
        .take(6)
        .map(|entry| line(entry))
        .collect();
    (audit_log, lines)
}

#[test]
fn any_tampering_is_detected() {
    let (audit_log, lines) = log_with_lines();
    let problems = |lines: &[String]| examine(&lines.join("\n"), &audit_log).problems;
    let assert_problems =
        |lines: &[String], expected: &[&str]| assert_eq!(problems(lines), expected);
    let found = examine(&lines.join("\n"), &audit_log);
    assert_eq!((found.first, found.head), (1, audit_log.head()));
    assert_problems(&lines, &[]);
    assert_problems(&[], &[]);

    let mut changed = lines.clone();
    changed[2] = changed[2].replace("\"s3\"", "\"s9\"");
    assert_problems(&changed, &["record 3 was modified"]);
    let mut removed = lines.clone();
    removed.remove(3);
    assert_problems(&removed, &["record 4 is missing"]);
    assert_problems(&lines[..3], &[]);
    let mut swapped = lines.clone();
    swapped.swap(1, 2);
    let out_of_place = [
        "record 2 is missing",
        "record 2 is out of order",
        "record 3 is missing",
    ];
    assert_problems(&swapped, &out_of_place);
    let mut torn = lines.clone();
    torn[5].truncate(90);
    assert_problems(&torn, &["line 6 cannot be parsed"]);

    // An attacker who knows the format recomputes all hashes.
    let mut previous = Link::START;
    let forged: Vec<String> = changed
        .iter()
        .map(|line| {
            let json = line.split_once(' ').unwrap().1;
            previous = previous.next(json);
            format!("{} {json}", previous.hash.hex())
        })
        .collect();
    let found = problems(&forged);
    assert!(found[0].starts_with("record 3 does not match the replicated hash"));
}

#[test]
fn unflushed_audit_records_come_from_the_state() {
    let (audit_log, lines) = log_with_lines();
    let written = lines.join("\n");
    assert_eq!(last_number(&written), Some(6));
    let numbers: Vec<u64> = records(&written, &audit_log)
        .iter()
        .map(|record| record.number)
        .collect();
    assert_eq!(numbers, [1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(audit_log.after(6).count(), 2);
}
