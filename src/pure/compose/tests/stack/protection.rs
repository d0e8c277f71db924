//! Replicas, backups and the snapshot command in `x-swarmr`.

use swarmr_spec::Nanos;
use swarmr_spec::container::Mount;
use swarmr_spec::protection::Setting;

use super::compatibility::{SERVICE, load};
use super::routes::convert;

const DATABASE: &str = r#"
services:
  db:
    image: postgres
    volumes:
      - data:/data
      - {type: volume, source: dumps, target: /dumps, x-swarmr: {backup: off}}
    x-swarmr:
      strict_single: true
      snapshot_command: {command: [pg_dumpall, -f, /dumps/all], timeout: 1m}
volumes:
  data:
    x-swarmr:
      replicate: {every: 30s, copies: 2, auto_failover: 5m}
      backup: {to: offsite, schedule: "0 3,15 * * *", keep_last: 3}
  dumps:
    external: true
    x-swarmr: {backup: to=offsite}
"#;

#[test]
fn volumes_and_mounts_have_policies() {
    let stack = convert(&[DATABASE]);
    let found = Vec::from_iter(stack.services[0].mounts().map(Mount::protection));
    assert_eq!(
        found[0].replication_policy().unwrap().to_string(),
        "every=30s,copies=2,auto-failover=5m"
    );
    assert_eq!(
        found[0].backup_policy().unwrap().to_string(),
        r#"to=offsite,"schedule=0 3,15 * * *",keep-last=3"#
    );
    assert_eq!(found[1].replicate, None);
    assert_eq!(found[1].backup, Some(Setting::Off));
}

#[test]
fn a_later_snapshot_command_replaces_the_earlier_one() {
    let command = |later: &str| {
        let later = format!("services: {{db: {{x-swarmr: {{snapshot_command: {later}}}}}}}");
        let stack = convert(&[DATABASE, &later]);
        stack.services[0].snapshot_command().unwrap().clone()
    };
    let merged = command("{command: [sync]}");
    assert_eq!(merged.command, ["sync"]);
    assert_eq!(merged.timeout, Nanos::from_secs(60));
    assert_eq!(
        command("sync -f /data").command,
        ["/bin/sh", "-c", "sync -f /data"]
    );
}

#[test]
fn invalid_policies_are_errors() {
    for (settings, reason) in [
        ("replicate: {every: 1s}", "10s to 168h"),
        ("replicate: {interval: 1m}", "the keys every"),
        ("replicate: {auto_failover: 5m}", "x-swarmr.strict_single"),
        ("backup: true", "to=DESTINATION"),
        ("backups: to=a", "backup"),
    ] {
        let file = format!(
            "{SERVICE}volumes: [data:/data]\nvolumes: {{data: {{x-swarmr: {{{settings}}}}}}}"
        );
        let (services, findings) = load(&[("c.yml", file)], &[]);
        assert!(
            services.is_null() && findings.contains(reason),
            "{settings}: {findings}"
        );
    }
}
