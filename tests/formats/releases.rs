//! Samples of the releases of stacks, from level 4 on.

use std::sync::Arc;

use golden::{Form, Group};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::release::{GitCommit, ReleaseFile, ReleaseSource};
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::{ServiceSpec, Timestamp};
use swarmr_state::objects::release::{
    Release, ReleaseChange, ReleaseOrigin, ReleaseOutcome, ReleaseStatus, ReleasedService,
    StackHistory,
};
use swarmr_state::{Meta, Op};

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
    let changes = [create(ReleaseOrigin::Deploy(source())), finish];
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
            id: WEB,
            revision: 3,
            spec: Arc::new(ServiceSpec::default()),
        }],
        selector_services: vec![SelectorServiceSpec::default()],
        network_policies: vec![NetworkPolicySpec::default()],
        networks: [("id".to_owned(), "shop_default".to_owned())].into(),
        bytes: 100,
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
