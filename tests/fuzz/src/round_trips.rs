//! Targets for the text syntaxes of pods, selectors, policies, quotas and backups. Each value must
//! read back from its printed form.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use swarmr_spec::extension::{
    Amount, ConfigDirectory, EnvSource, Hook, NamedPort, Probe, ScratchMount, SlotVolume,
    TaskContainer, ValueRef,
};
use swarmr_spec::namespace::Quota;
use swarmr_spec::network_policy::PolicyRule;
use swarmr_spec::protection::{BackupPolicy, Location, ReplicationPolicy, Setting};
use swarmr_spec::selector::{LabelSelector, SelectorPort};
use swarmr_spec::taint::{Taint, Toleration};

use crate::{Target, target, texts};

pub(crate) const TARGETS: &[Target] = &[
    target("probe", round_trip::<Probe>, || {
        texts(&[
            "https=admin/ready?a=b,header=Host:a.test,period=2s,timeout=1s,delay=1m,failures=5,successes=2",
            "grpc=50051,service=db",
            "period=1s,cmd=test -f /a",
            "exec=a 'b c' \"d\"",
        ])
    }),
    target("hook", round_trip::<Hook>, || {
        texts(&["sleep=5s", "\"http=80/a,b\"", "user=a,dir=/b,env=C=1,cmd=d"])
    }),
    target("pod-option", pod_option, || {
        texts(&[
            "proxy=envoy:1,-c,\"a,b\"",
            "A=db,key=url,optional",
            "dns=53/udp",
            "a:/a,ro,memory,size=64m,subpath=b",
            "/etc/a,config=a:a.conf,secret=b,key=k,mode=0400,optional",
            "25%",
        ])
    }),
    target("taint", taint, || {
        texts(&["a.b/c=d:NoExecute", "*:NoSchedule", "gpu"])
    }),
    target("selector", round_trip::<LabelSelector>, || {
        texts(&["a=b,c!=d,e in (f,g),h notin (i,j),k,!l"])
    }),
    target("selector-port", round_trip::<SelectorPort>, || {
        texts(&["80:http", "53:5353/udp,name=dns,published=0"])
    }),
    target("policy-rule", round_trip::<PolicyRule>, || {
        texts(&[
            "tasks=app in (a,b);namespace=shop;port=8000-8100;port=dns/udp",
            "cidr=10.0.0.0/8;except=10.1.0.0/16;port=*/udp",
            "nodes",
        ])
    }),
    target("quota", quota, || {
        texts(&["cpu=1.5,memory=4g,tasks=10,ports=none"])
    }),
    target(
        "replication-policy",
        round_trip::<Setting<ReplicationPolicy>>,
        || texts(&["every=1m,copies=2,auto-failover=5m,max-pause=500ms", "off"]),
    ),
    target("backup-policy", round_trip::<Setting<BackupPolicy>>, || {
        texts(&[
            "to=offsite,\"schedule=0 3,15 * * *\",keep-last=2,keep-yearly=1,verify=@monthly,max-pause=5s",
        ])
    }),
    target("backup-location", round_trip::<Location>, || {
        texts(&[
            "s3:https://s3.test:9000/bucket/a/b",
            "sftp://backup@[2001:db8::1]:22//srv/a",
            "/mnt/a b/",
        ])
    }),
    target("secret-key", secret_key, || {
        texts(&["a=1\r\nkey=2\n", "{\"key\": [1]}"])
    }),
];

fn parse<T: FromStr>(bytes: &[u8]) -> Option<T> {
    std::str::from_utf8(bytes).ok()?.parse().ok()
}

fn round_trip<T: FromStr + Display + Debug + PartialEq>(bytes: &[u8]) -> Option<()> {
    let value: T = parse(bytes)?;
    assert_eq!(value.to_string().parse::<T>().ok(), Some(value));
    Some(())
}

fn pod_option(bytes: &[u8]) -> Option<()> {
    let parsers = [
        round_trip::<Amount>,
        round_trip::<ConfigDirectory>,
        round_trip::<EnvSource>,
        round_trip::<NamedPort>,
        round_trip::<ScratchMount>,
        round_trip::<SlotVolume>,
        round_trip::<TaskContainer>,
    ];
    parsers
        .map(|parser| parser(bytes))
        .into_iter()
        .flatten()
        .next()
}

fn taint(bytes: &[u8]) -> Option<()> {
    if let Some(taint) = parse::<Taint>(bytes) {
        let (name, value) = taint.label();
        assert_eq!(Taint::from_label(&name, &value), Some(taint));
    }
    round_trip::<Taint>(bytes).or(round_trip::<Toleration>(bytes))
}

/// Compares texts, because a count above `i64::MAX` is printed as that limit.
fn quota(bytes: &[u8]) -> Option<()> {
    let text = parse::<Quota>(bytes)?.to_string();
    assert_eq!(text.parse::<Quota>().map(|it| it.to_string()), Ok(text));
    Some(())
}

/// Selects a key from the content of a secret.
fn secret_key(bytes: &[u8]) -> Option<()> {
    let reference = ValueRef {
        key: "key".to_owned(),
        ..ValueRef::default()
    };
    reference.extract(bytes).ok().map(drop)
}
