//! Tests of the flags for sidecars, probes, task volumes and scheduling, through `create` and `update`.

use clap::Parser;
use swarmr_spec::extension::{Amount, ContainerRole, Extension};

use super::*;
use crate::commands::service::{create, update};
use crate::output::failure::Exit;

#[derive(Parser)]
struct Create {
    #[command(flatten)]
    args: create::CreateArgs,
}

#[derive(Parser)]
struct Update {
    #[command(flatten)]
    args: update::UpdateArgs,
}

fn parse<T: Parser>(line: &str) -> Result<T, Failure> {
    T::try_parse_from(line.split_whitespace()).map_err(|error| Failure::usage(error.to_string()))
}

fn spec_from_create(flags: &str) -> Result<ServiceSpec, Failure> {
    let Create { args } = parse(&format!("create --name web {flags} web:1"))?;
    let mut spec = create::spec(&args, &|_| None)?;
    args.pod.apply(&mut spec, &|_| None)?;
    Ok(spec)
}

fn spec_after_update(spec: &ServiceSpec, flags: &str) -> Result<ServiceSpec, Failure> {
    let Update { args } = parse(&format!("update {flags} web"))?;
    let mut spec = spec.clone();
    args.apply(&mut spec, &update::Resolved::default(), &|_| None)?;
    Ok(spec)
}

fn extension(spec: &ServiceSpec) -> &Extension {
    spec.swarmr.as_ref().unwrap()
}

/// Each row has a flag of `create`, the flag of `update` with the same effect, and the one that undoes it.
const SETTINGS: &[[&str; 3]] = &[
    [
        "--sidecar log=log:1",
        "--sidecar-add log=log:1",
        "--sidecar-rm log",
    ],
    ["--readiness-probe http=80/up", "", "--readiness-probe none"],
    ["--liveness-probe tcp=80", "", "--liveness-probe none"],
    ["--startup-probe grpc=90", "", "--startup-probe none"],
    [
        "--post-start cmd=warm",
        "--post-start-add cmd=warm",
        "--post-start-rm cmd=warm",
    ],
    [
        "--pre-stop sleep=5s",
        "--pre-stop-add sleep=5s",
        "--pre-stop-rm all",
    ],
    [
        "--env-secret A=db,key=k",
        "--env-secret-add A=db,key=k",
        "--env-secret-rm A",
    ],
    [
        "--env-config A=site",
        "--env-config-add A=site",
        "--env-config-rm A",
    ],
    [
        "--named-port http=80",
        "--named-port-add http=80",
        "--named-port-rm http",
    ],
    [
        "--scratch tmp:/tmp",
        "--scratch-add tmp:/tmp",
        "--scratch-rm tmp",
    ],
    [
        "--scratch tmp:/tmp,memory",
        "--scratch-add tmp:/tmp,memory",
        "--scratch-rm /tmp",
    ],
    [
        "--config-dir /etc/a,config=a",
        "--config-dir-add /etc/a,config=a",
        "--config-dir-rm /etc/a",
    ],
    [
        "--slot-volume data:/data",
        "--slot-volume-add data:/data",
        "--slot-volume-rm data",
    ],
    [
        "--slot-volume data:/data",
        "--slot-volume-add data:/data",
        "--slot-volume-rm /data",
    ],
    [
        "--toleration gpu=a:NoSchedule",
        "--toleration-add gpu=a:NoSchedule",
        "--toleration-rm gpu",
    ],
    ["--toleration *", "--toleration-add *", "--toleration-rm *"],
    ["--fs-group 2000", "", "--fs-group none"],
    ["--restart-in-place", "", "--restart-in-place=false"],
    [
        "--ordered --ordered-parallel-start --ordered-partition 2",
        "",
        "--ordered=false",
    ],
    ["--update-max-surge 25%", "", "--update-max-surge none"],
    [
        "--update-max-unavailable 1",
        "",
        "--update-max-unavailable none",
    ],
    ["--update-recreate", "", "--update-recreate=false"],
    ["--rollback-max-surge 25%", "", "--rollback-max-surge none"],
    [
        "--rollback-max-unavailable 1",
        "",
        "--rollback-max-unavailable none",
    ],
    ["--rollback-recreate", "", "--rollback-recreate=false"],
    ["--min-available 2", "", "--min-available none"],
    ["--max-unavailable 50%", "", "--max-unavailable none"],
    ["--priority -5", "", "--priority none"],
    ["--no-preempt", "", "--no-preempt=false"],
];

#[test]
fn every_setting_can_be_added_kept_and_removed() {
    let plain = spec_from_create("").unwrap();
    let is_plain = |spec: &ServiceSpec| {
        !spec.uses_pod_features()
            && !spec.uses_scheduling_features()
            && spec.task_template == plain.task_template
    };
    for [create, add, remove] in SETTINGS {
        let spec = spec_from_create(create).unwrap();
        assert!(!is_plain(&spec), "{create}");
        let add = if add.is_empty() { create } else { add };
        assert_eq!(spec_after_update(&plain, add).unwrap(), spec, "{add}");
        assert_eq!(spec_after_update(&spec, add).unwrap(), spec, "{add} twice");
        assert_eq!(
            spec_after_update(&spec, "--replicas 2").unwrap().swarmr,
            spec.swarmr
        );
        assert!(
            is_plain(&spec_after_update(&spec, remove).unwrap()),
            "{remove}"
        );
    }
}

#[test]
fn removing_a_missing_entry_is_an_error() {
    let plain = spec_from_create("").unwrap();
    for [_, _, remove] in SETTINGS.iter().filter(|[_, add, _]| !add.is_empty()) {
        let failure = spec_after_update(&plain, remove).unwrap_err();
        assert_eq!(failure.exit, Exit::NotFound, "{remove}");
        assert!(failure.message.contains(remove), "{failure}");
    }
}

#[test]
fn a_container_option_changes_only_its_container() {
    let spec = spec_from_create(
        "--sidecar log=log:1,-v --sidecar fetch=git:1 --scratch work:/work \
         --container-opt fetch:role=init --container-opt fetch:scratch=work:/out \
         --container-opt log:arg=--all --container-opt log:env=A=b:c --container-opt log:user=7 \
         --container-opt log:read-only --container-opt log:limit-memory=64m \
         --container-opt log:mount=type=volume,src=v,dst=/v,volume-subpath=x \
         --container-opt log:cap-drop=ALL --container-opt log:readiness-probe=tcp=24",
    )
    .unwrap();
    assert_eq!(
        spec.task_template,
        spec_from_create("").unwrap().task_template
    );
    let [log, fetch] = &extension(&spec).containers[..] else {
        panic!("{spec:?}");
    };
    assert_eq!(
        (log.role, fetch.role),
        (ContainerRole::Sidecar, ContainerRole::Init)
    );
    let container_spec = &log.container_spec;
    assert_eq!(container_spec.args, ["-v", "--all"]);
    assert_eq!(container_spec.env, ["A=b:c"]);
    assert_eq!(
        (container_spec.user.as_str(), container_spec.read_only),
        ("7", true)
    );
    assert_eq!(container_spec.mounts[0].sub_path(), Some("x"));
    assert_eq!(container_spec.capability_drop, ["ALL"]);
    let limits = log.resources.as_ref().and_then(|it| it.limits.as_ref());
    assert_eq!(limits.unwrap().memory_bytes, 64 << 20);
    assert_eq!(log.options.readiness_probe, "tcp=24".parse().ok());
    assert_eq!(fetch.options.volume_mounts[0].target, "/out");
    assert_eq!(extension(&spec).task_volumes.len(), 1);

    let flags = "--container-opt log:env-rm=A --container-opt log:image=log:2 --container-opt log:args= \
                 --container-opt log:readiness-probe=none --scratch-rm work";
    let spec = spec_after_update(&spec, flags).unwrap();
    let log = &extension(&spec).containers[0];
    assert_eq!(log.container_spec.image, "log:2");
    assert!(log.container_spec.env.is_empty() && log.container_spec.args.is_empty());
    assert_eq!(log.options.readiness_probe, None);
    assert_eq!(
        extension(&spec).task_volumes.len(),
        1,
        "fetch still mounts it"
    );
    let spec = spec_after_update(&spec, "--sidecar-rm fetch").unwrap();
    assert!(extension(&spec).task_volumes.is_empty());
}

#[test]
fn an_entry_replaces_the_one_with_its_target() {
    let spec = spec_from_create("--scratch a:/tmp --config-dir /etc/a,config=a").unwrap();
    let flags = "--scratch-add b:/tmp --config-dir-add /etc/a,config=b";
    let spec = spec_after_update(&spec, flags).unwrap();
    let volumes = &extension(&spec).task_volumes;
    assert_eq!(volumes.len(), 2, "{volumes:?}");
    let mounts = &spec.main_container().options.volume_mounts;
    assert_eq!((mounts.len(), mounts[0].name.as_str()), (2, "b"));
    let sources: Vec<&str> = spec.value_refs().map(|it| it.name.as_str()).collect();
    assert_eq!(sources, ["b"]);
}

#[test]
fn a_budget_in_one_form_replaces_the_other() {
    let spec = spec_from_create("--min-available 2").unwrap();
    let changed = spec_after_update(&spec, "--max-unavailable 25%").unwrap();
    let budget = changed.disruption_budget().unwrap();
    assert_eq!(budget.min_available, None);
    assert_eq!(budget.max_unavailable, Some(Amount::Percent(25)));
    assert_eq!(
        spec_after_update(&spec, "--max-unavailable none").unwrap(),
        spec
    );
}

#[test]
fn invalid_flags_have_descriptive_errors() {
    for (flags, expected) in [
        ("--container-opt lgo:user=1", "there is no sidecar lgo"),
        ("--container-opt env=A=b:c", "expected NAME:FLAG=VALUE"),
        ("--container-opt log:evn=A=1", "unknown flag"),
        ("--container-opt log:help", "unknown flag"),
        (
            "--container-opt log:dns=1.1.1.1",
            "dns applies to the whole task",
        ),
        ("--container-opt log:role=main", "init, sidecar, peer"),
        ("--container-opt log:user", "user needs a value"),
        ("--container-opt log:limit-memory=much", "much"),
        ("--sidecar log=log:2", "--sidecar names log twice"),
        ("--ordered-partition 1", "need an ordered service"),
        (
            "--min-available 1 --max-unavailable 1",
            "cannot be used with",
        ),
        ("--readiness-probe ping=80", "--readiness-probe"),
        ("--update-max-surge many", "--update-max-surge"),
    ] {
        let failure = spec_from_create(&format!("--sidecar log=log:1 {flags}")).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage, "{flags}");
        assert!(failure.message.contains(expected), "{flags}: {failure}");
    }
}
