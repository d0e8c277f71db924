//! Tests of the text forms and limits of the settings.

use serde_json::json;

use super::*;
use crate::secret::SecretPayload;
use crate::validate::{validate, warnings};
use crate::{Nanos, ServiceSpec, parse};

fn refusal<T: FromStr<Err = ParseError> + fmt::Debug>(text: &str) -> String {
    text.parse::<T>().unwrap_err().to_string()
}

fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

#[test]
fn replication_policies_have_defaults_and_limits() {
    let policy: ReplicationPolicy = "copies=2, auto-failover=5m".parse().unwrap();
    let expected = ReplicationPolicy {
        every: Nanos::from_secs(60),
        copies: 2,
        auto_failover: Some(Nanos::from_secs(300)),
        max_pause: Nanos::from_secs(2),
    };
    assert_eq!(policy, expected);
    assert_eq!(policy.to_string(), "every=1m,copies=2,auto-failover=5m");
    assert_eq!("off".parse(), Ok(Setting::<ReplicationPolicy>::Off));
    for (text, reason) in [
        ("", "such as every=1m"),
        ("every=1m,every=2m", "at most once"),
        ("interval=1m", "the keys every"),
        ("every=9s", "10s to 168h"),
        ("copies=0", "1 to 3"),
        ("copies=4", "1 to 3"),
        ("every=5m,auto-failover=5m", "more than every=5m"),
        ("max-pause=0", "1ms to 5m"),
        ("every=10s,max-pause=10s", "less than every=10s"),
    ] {
        assert_has(&refusal::<ReplicationPolicy>(text), reason);
    }
}

#[test]
fn backup_policies_have_defaults_and_limits() {
    let policy: BackupPolicy = "to=offsite".parse().unwrap();
    assert_eq!(
        policy.to_string(),
        "to=offsite,schedule=@daily,keep-last=3,keep-daily=7,keep-weekly=4"
    );
    let text = r#"to=a,"schedule=0 3,15 * * *",keep-last=2,verify=@monthly,max-pause=5s"#;
    let policy: BackupPolicy = text.parse().unwrap();
    assert_eq!(policy.schedule, "0 3,15 * * *");
    assert_eq!(Vec::from_iter(policy.retention.rules()), [("keep-last", 2)]);
    assert_eq!(policy.to_string(), text);
    for (keys, stored) in [
        ("keep-daily=7", "keep-last=3,keep-daily=7"),
        ("keep-daily=7,keep-last=0", "keep-last=0,keep-daily=7"),
    ] {
        let policy: BackupPolicy = format!("to=a,{keys}").parse().unwrap();
        assert_eq!(policy.to_string(), format!("to=a,schedule=@daily,{stored}"));
    }
    for (text, reason) in [
        ("schedule=@daily", "to=DESTINATION"),
        ("to=a,schedule=0 3,15 * * *", "double quotes"),
        ("to=a,keep=7", "keep-daily"),
        ("to=../a", "invalid destination name"),
        ("to=a,schedule=daily", "invalid backup schedule"),
        ("to=a,verify=0 0 30 2 *", "never fires"),
        ("to=a,keep-daily=0", "at least one keep-"),
        ("to=a,keep-daily=-1", "a whole number"),
    ] {
        assert_has(&refusal::<BackupPolicy>(text), reason);
    }
}

#[test]
fn locations_are_written_as_restic_reads_them() {
    for text in [
        "s3:https://s3.example.com/bucket",
        "s3:http://192.0.2.1:9000/bucket/a/b",
        "sftp://backup@nas.example.com/in-home",
        "sftp://backup@[2001:db8::1]:2222//srv/backups",
        "/mnt/shared backups",
    ] {
        let location: Location = format!("{text}/").parse().unwrap();
        assert_eq!(location.to_string(), text);
        assert_eq!(serde_json::to_value(&location).unwrap(), text);
    }
    for text in [
        "/",
        "relative",
        "/mnt/../etc",
        "s3:https://s3.example.com",
        "s3:ftp://s3.example.com/bucket",
        "s3:https://s3.example.com/bucket?a=b",
        "sftp://nas.example.com/backups",
        "sftp://-oOption@nas.example.com/backups",
        "sftp://backup@-nas/backups",
        "sftp://backup@nas:0/backups",
        "rclone:remote:backups",
    ] {
        assert_has(&refusal::<Location>(text), "invalid location");
    }
    let error = refusal::<Location>("s3:https://id:hunter/2@s3.example.com/bucket");
    assert!(
        !error.contains("hunter") && error.contains("without a password"),
        "{error}"
    );
}

#[test]
fn a_destination_has_exactly_the_credentials_of_its_location() {
    let at = |location: &str| {
        DestinationSpec::new(location.parse().unwrap(), SecretPayload::new("hunter2"))
    };
    let error = |spec: &DestinationSpec| spec.validate().unwrap_err().to_string();
    let mut path = at("/mnt/backups");
    assert_eq!(path.validate(), Ok(()));
    path.password = SecretPayload::new("hunter2\n");
    assert_has(&error(&path), "invalid --password-file: expected one line");
    path.region = Some("eu".to_owned());
    assert_has(&error(&path), "--region applies only to an S3 destination");

    let mut s3 = at("s3:https://s3.example.com/bucket");
    s3.access_key_id = Some("id".to_owned());
    assert_eq!(error(&s3), "an S3 destination needs --secret-key-file");
    s3.secret_access_key = Some(SecretPayload::new("hunter3"));
    assert_eq!(s3.validate(), Ok(()));
    assert!(!format!("{s3:?}").contains("hunter"));
    assert!(serde_json::to_string(&s3).is_err());
    let packed = rmp_serde::to_vec_named(&s3).unwrap();
    assert_eq!(
        rmp_serde::from_slice::<DestinationSpec>(&packed).unwrap(),
        s3
    );

    let mut sftp = at("sftp://backup@nas/backups");
    sftp.ssh_key = Some(SecretPayload::new("ssh-ed25519 AAAA"));
    assert_has(&error(&sftp), "needs --known-hosts-file");
    sftp.known_hosts = Some("nas ssh-ed25519 AAAA\n".to_owned());
    assert_has(&error(&sftp), "not a .pub file");
}

fn service(mounts: &[&str], extension: serde_json::Value) -> ServiceSpec {
    let mounts = Vec::from_iter(mounts.iter().map(|text| parse::mount(text).unwrap()));
    let container = json!({"Image": "db:1", "Mounts": mounts});
    let spec =
        json!({"Name": "db", "TaskTemplate": {"ContainerSpec": container}, "Swarmr": extension});
    serde_json::from_value(spec).unwrap()
}

fn problems(spec: &ServiceSpec) -> String {
    validate(spec).iter().map(ToString::to_string).collect()
}

#[test]
fn settings_are_labels_that_change_no_task() {
    let plain = service(&["src=data,dst=/data"], json!({}));
    let mut spec = service(
        &["src=data,dst=/data"],
        json!({"SnapshotCommand": {"Command": ["sync"]}}),
    );
    let mount = &mut spec.task_template.container_spec.mounts[0];
    mount.set_replicate(Some(&Setting::On(ReplicationPolicy::default())));
    mount.set_backup(Some(&Setting::Off));
    let labelled = r#"src=data,dst=/data,"volume-label=io.swarmr.replicate=every=1m,copies=1",volume-label=io.swarmr.backup=off"#;
    assert_eq!(*mount, parse::mount(labelled).unwrap());
    assert_eq!(mount.protection().backup, Some(Setting::Off));
    assert_eq!(problems(&spec), "");
    assert_eq!(
        spec.snapshot_command().unwrap().timeout,
        Nanos::from_secs(300)
    );
    assert_eq!(spec.task_template.without_pins(), plain.task_template);
    assert!(spec.extends_same_tasks(&plain));
}

#[test]
fn settings_that_cannot_take_effect_are_refused() {
    let backup = "volume-label=io.swarmr.backup=to=offsite";
    for (mount, reason) in [
        ("dst=/data", "only a named volume"),
        ("src=data,dst=/data,pin=false", "pin=false prevents"),
        (
            "src=data,dst=/data,volume-opt=type=nfs",
            "without driver options",
        ),
        (
            "src=data,dst=/data,volume-driver=rexray",
            "the local driver",
        ),
        ("src={{.Node.ID}},dst=/data", "cannot depend on the node"),
    ] {
        assert_has(
            &problems(&service(&[&format!("{mount},{backup}")], json!({}))),
            reason,
        );
        let off = format!("{mount},volume-label=io.swarmr.backup=off");
        assert_eq!(problems(&service(&[&off], json!({}))), "");
    }
    let replicated =
        |mount: &str, policy: &str| format!("{mount},volume-label=io.swarmr.replicate={policy}");
    let invalid = replicated("src=data,dst=/data", "every=1s");
    assert_has(
        &problems(&service(&[&invalid], json!({}))),
        "Mounts[0].VolumeOptions.Labels.io.swarmr.replicate: got \"1s\": invalid replication interval",
    );
    let automatic = replicated("src=data,dst=/data", "auto-failover=5m");
    assert_has(
        &problems(&service(&[&automatic], json!({}))),
        "add --strict-single",
    );
    let fenced = json!({"StrictSingle": true});
    assert_eq!(problems(&service(&[&automatic], fenced.clone())), "");
    let again = replicated("src=data,dst=/again", "off");
    assert_has(
        &problems(&service(&[&automatic, &again], fenced.clone())),
        "a different setting",
    );
    let companion = replicated("src=logs,dst=/logs", "off");
    let found = warnings(&service(&[&automatic, &companion], fenced));
    assert_has(&found[0].allowed, "replicated together");
}

#[test]
fn the_snapshot_command_is_validated() {
    for (command, reason) in [
        (json!({}), "expected a command"),
        (
            json!({"Command": SnapshotCommand::shell(" ")}),
            "expected a command",
        ),
        (json!({"Command": ["sync"], "Timeout": 0}), "at most 6h"),
        (
            json!({"Command": ["sync"], "Container": "db"}),
            "keeps running: main",
        ),
    ] {
        let spec = service(&["src=data,dst=/data"], json!({"SnapshotCommand": command}));
        assert_has(&problems(&spec), reason);
    }
}

#[test]
fn concealed_errors_have_no_part_of_the_location() {
    for (location, error, expected) in [
        (
            "s3:https://vault.test:9000/acme",
            r#"open s3:https://vault.test:9000/acme/volumes/db: Get "https://acme.vault.test/?x": dial 192.0.2.7:9000: refused"#,
            "open [d]/volumes/db: Get [d] dial [d] refused",
        ),
        (
            "sftp://ops@vault.test/acme",
            "ops@vault.test: denied, acme/volumes/db at [2001:db8::1]:22",
            "[d] denied, [d] at [d]",
        ),
        (
            "/mnt/acme",
            "stat /mnt/acme/volumes/db: denied",
            "stat [d]/volumes/db: denied",
        ),
    ] {
        assert_eq!(
            location.parse::<Location>().unwrap().conceal(error, "[d]"),
            expected
        );
    }
}
