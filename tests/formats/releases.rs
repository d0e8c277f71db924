//! Samples of the releases of stacks, from level 4 on.

use std::sync::Arc;

use golden::{Form, Group};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::release::{GitCommit, ReleaseFile, ReleaseInputs, ReleaseSource};
use swarmr_spec::selector::SelectorServiceSpec;

use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{
    ConfigId, Digest, Nanos, OperationId, SecretId, SecretSpec, ServiceSpec, TaskId, Timestamp,
};
use swarmr_state::command::{ReleaseCommit, ReleaseStep, ReleaseVerdict};
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::release::{
    Release, ReleaseChange, ReleaseOrigin, ReleaseOutcome, ReleaseStatus, ReleasedService,
    StackHistory,
};
use swarmr_state::objects::release_progress::{
    Baseline, ReleaseFailure, ReleaseFailureKind, ReleaseProgress, SavedService, StackObject,
    StagedCommit, UndoLog,
};
use swarmr_state::objects::service::Previous;
use swarmr_state::{Meta, Op, Secret};

use super::samples::WEB;
use super::{check_all_variants, check_sample};

const CODE: &str = "state/objects/release.rs";

fn source() -> Arc<ReleaseSource> {
    Arc::new(ReleaseSource {
        files: vec![ReleaseFile {
            path: "/app/db.yml".to_owned(),
            content: "services: {}".to_owned(),
            included: true,
        }],
        directory: "/app".to_owned(),
        home: Some("/home/ann".to_owned()),
        profiles: vec!["debug".to_owned()],
        variables: vec!["TAG".to_owned()],
        git: Some(GitCommit {
            commit: "a".repeat(40),
            dirty: true,
        }),
    })
}

fn create(origin: ReleaseOrigin) -> ReleaseChange {
    ReleaseChange::Create {
        stack: "shop".to_owned(),
        author: "ci".to_owned(),
        origin,
        since: 7,
    }
}

pub(super) fn operations() -> Vec<Op> {
    let change = create(ReleaseOrigin::Rollback { to: 1 });
    vec![Op::ChangeRelease(Box::new(change))]
}

#[test]
fn stack_history_formats_are_compatible_with_releases() {
    let mut group = Group::open("stack-history", Form::Named);
    let finish = ReleaseChange::Finish {
        stack: "shop".to_owned(),
        number: 2,
        converged: true,
    };
    let maintenance = ReleaseChange::SetMaintenance {
        stack: "shop".to_owned(),
        is_on: true,
    };
    let changes = [create(ReleaseOrigin::Deploy(source())), finish, maintenance];
    check_all_variants(&mut group, (CODE, "ReleaseChange"), &changes);
    let statuses = [
        ReleaseStatus::Deploying,
        ReleaseStatus::Succeeded,
        ReleaseStatus::Failed,
        ReleaseStatus::Superseded,
    ];
    check_all_variants(&mut group, (CODE, "ReleaseStatus"), &statuses);
    let release = Release {
        number: 2,
        meta: Meta::new(9, Timestamp(5_000)),
        author: "ci".to_owned(),
        rollback_to: Some(1),
        source: source(),
        services: vec![ReleasedService {
            has_completed: false,
            id: WEB,
            revision: 3,
            spec: Arc::new(ServiceSpec::default()),
        }],
        selector_services: vec![SelectorServiceSpec::default()],
        network_policies: vec![NetworkPolicySpec::default()],
        networks: [("id".to_owned(), "shop_default".to_owned())].into(),
        bytes: 100,
        progress: None,
        failure: None,
        was_rolled_back: false,
        has_started_job: false,
        has_restored_data: false,
        is_rotation: false,
        snapshot: None,
        inputs: None,
        outcome: Some(ReleaseOutcome {
            status: ReleaseStatus::Failed,
            message: "service shop_web: a task has failed".to_owned(),
        }),
    };
    let history = StackHistory {
        stack: "shop".to_owned(),
        releases: vec![Arc::new(release)],
    };
    check_sample(&mut group, "StackHistory", &history);
    group.finish();
}

pub(super) fn commit() -> ReleaseStep {
    ReleaseStep::Commit(ReleaseCommit {
        stack: "shop".to_owned(),
        author: "ci".to_owned(),
        origin: ReleaseOrigin::Rollback { to: 1 },
        seen: 7,
        effects: vec![Op::RemoveService { id: WEB }],
        removals: vec![StackObject::Service(WEB)],
        skips_migrations: true,
        skipped: [].into(),
        baseline: Baseline::default(),
        is_rotation: true,
        snapshot: None,
        inputs: None,
        always_rolls_back: true,
        timeout: Some(Nanos::from_secs(60)),
    })
}

#[test]
fn release_progress_formats_are_compatible_with_releases() {
    const CODE: &str = "state/objects/release_progress.rs";
    let mut group = Group::open("release-progress", Form::Named);
    let id = OperationId::of_key("key");
    let part = SecretPayload::new("part");
    let failure = ReleaseFailure {
        kind: ReleaseFailureKind::Task,
        service: "shop_web".to_owned(),
        task: Some(TaskId::of(WEB, 1)),
    };
    let finish = |verdict| ReleaseStep::Finish {
        stack: "shop".to_owned(),
        index: 9,
        verdict,
    };
    let steps = [
        commit(),
        ReleaseStep::Stage {
            id,
            number: 1,
            part: part.clone(),
        },
        ReleaseStep::CommitStaged {
            id,
            stack: "shop".to_owned(),
            is_rollback: true,
        },
        finish(ReleaseVerdict::Converged),
        finish(ReleaseVerdict::Failed {
            failure: failure.clone(),
            message: "a task has failed".to_owned(),
            rolls_back: true,
            stops_task: true,
            skipped: None,
        }),
        ReleaseStep::RecordRoutes {
            stack: "shop".to_owned(),
            index: 9,
            service: WEB,
            results: [("shop.test".to_owned(), true)].into(),
        },
    ];
    check_all_variants(
        &mut group,
        ("state/command/release.rs", "ReleaseStep"),
        &steps,
    );
    let kinds = [
        ReleaseFailureKind::Update,
        ReleaseFailureKind::Task,
        ReleaseFailureKind::CrashLoop,
        ReleaseFailureKind::Unschedulable,
        ReleaseFailureKind::Deadline,
    ];
    check_all_variants(&mut group, (CODE, "ReleaseFailureKind"), &kinds);
    let removals = vec![
        StackObject::Service(WEB),
        StackObject::SelectorService("shop_all".to_owned()),
        StackObject::NetworkPolicy("shop_closed".to_owned()),
        StackObject::Secret(SecretId::from_bits(1)),
        StackObject::Config(ConfigId::from_bits(2)),
    ];
    check_all_variants(&mut group, (CODE, "StackObject"), &removals);
    let meta = Meta::new(9, Timestamp(5_000));
    let saved = SavedService {
        id: WEB,
        target: Previous {
            spec: Arc::default(),
            spec_version: 3,
        },
        logins: [("registry.test".to_owned(), part.clone())].into(),
    };
    let secret = Secret {
        id: SecretId::from_bits(1),
        meta,
        spec: SecretSpec::default(),
        number: 2,
        superseded: false,
        revoked: vec![Digest::from_bytes([7; 32])],
    };
    let undo = UndoLog {
        services: [
            ("shop_new".to_owned(), None),
            ("shop_web".to_owned(), Some(saved)),
        ]
        .into(),
        secrets: [(SecretId::from_bits(3), Arc::new(secret))].into(),
        ..UndoLog::default()
    };
    let progress = ReleaseProgress {
        stack: "shop".to_owned(),
        since: Timestamp(5_000),
        index: 9,
        always_rolls_back: true,
        timeout: Some(Nanos::from_secs(60)),
        changed: [WEB].into(),
        obsolete_migrations: [WEB].into(),
        removals,
        undo,
        baseline: Baseline::default(),
        route_results: [].into(),
    };
    let release = Release {
        number: 2,
        meta,
        author: "ci".to_owned(),
        rollback_to: None,
        source: Arc::default(),
        services: Vec::new(),
        selector_services: Vec::new(),
        network_policies: Vec::new(),
        networks: [].into(),
        bytes: 100,
        outcome: None,
        progress: Some(Arc::new(progress)),
        failure: Some(failure),
        was_rolled_back: true,
        has_started_job: false,
        has_restored_data: false,
        is_rotation: true,
        snapshot: None,
        inputs: None,
    };
    check_sample(&mut group, "Release", &release);
    let with_job = Release {
        has_started_job: true,
        ..release.clone()
    };
    check_sample(&mut group, "Release-started-job", &with_job);
    let with_data = Release {
        has_restored_data: true,
        ..release.clone()
    };
    check_sample(&mut group, "Release-restored-data", &with_data);
    let inputs = ReleaseInputs {
        variables: [("TAG".to_owned(), "1".to_owned())].into(),
        definitions: "URL=db:$TAG\n".to_owned(),
        files: [("/app/web.env".to_owned(), Some("A=b\n".to_owned()))].into(),
        secrets: [("compose.yaml#secrets.key".to_owned(), "a$TAG".to_owned())].into(),
        edited: ["TAG".to_owned()].into(),
    };
    let with_inputs = Release {
        inputs: Some(inputs.to_payload()),
        ..release
    };
    check_sample(&mut group, "Release-inputs", &with_inputs);
    let completed = ReleasedService {
        id: WEB,
        revision: 3,
        spec: Arc::new(ServiceSpec::default()),
        has_completed: true,
    };
    check_sample(&mut group, "ReleasedService", &completed);
    let baseline = Baseline {
        running: [WEB].into(),
        broken: [WEB].into(),
    };
    check_sample(&mut group, "Baseline", &baseline);
    let with_routes = ReleaseProgress {
        route_results: [(WEB, [("shop.test".to_owned(), false)].into())].into(),
        ..ReleaseProgress::default()
    };
    check_sample(&mut group, "ReleaseProgress-routes", &with_routes);
    let succeeded = ReleaseVerdict::Succeeded {
        completed: [WEB].into(),
        message: "service shop_worker has exited with 0".to_owned(),
    };
    check_sample(&mut group, "ReleaseVerdict-Succeeded", &succeeded);
    check_sample(
        &mut group,
        "StagedCommit",
        &StagedCommit {
            since: Timestamp(5_000),
            parts: [(0, part)].into(),
        },
    );
    check_sample(
        &mut group,
        "DrainBlocker-Migration",
        &DrainBlocker::Migration,
    );
    group.finish();
}
