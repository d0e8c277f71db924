//! Every operation that the log may hold.

use golden::{Form, Group};
use swarmr_spec::Timestamp;
use swarmr_state::{Change, Command, Op};

use super::later::later;
use super::samples::{origin, setup_ops};
use super::{assert_all_variants_sampled, check_all_variants, check_sample, networking, volumes};

const SOURCE_FILE: &str = "state/command/mod.rs";

#[test]
fn operation_format_is_compatible_with_releases() {
    let mut group = Group::open("operations", Form::Named);
    let ops: Vec<Op> = [
        setup_ops(),
        later(),
        networking::operations(),
        volumes::operations(),
        super::later::host_config(),
        vec![Op::Conditional {
            seen: 8,
            op: Box::new(Op::RemoveService {
                id: super::samples::WEB,
            }),
        }],
        vec![Op::SetClockOffset(swarmr_spec::Nanos::from_secs(-3_600))],
        super::routing::operations(),
        super::isolation::operations(),
        super::kubernetes::operations(),
        volumes::suspensions(),
        super::jobs::operations(),
        super::pod_settings::operations(),
        super::protection::operations(),
        vec![Op::NoteBuild {
            node: swarmr_spec::NodeId::from_bits(1),
            image: "web:latest".to_owned(),
            stage: swarmr_state::command::BuildStage::Started,
        }],
        super::releases::operations(),
        vec![Op::NoteUpgrade {
            node: swarmr_spec::NodeId::from_bits(1),
            artifact: swarmr_spec::Digest::from_bytes([7; 32]),
            stage: swarmr_state::command::UpgradeStage::Rollback,
        }],
        super::pod_settings::idle_pause(),
        vec![super::releases::commit().into()],
        vec![Op::NoteRewind {
            witness: swarmr_spec::NodeId::from_bits(1),
            id: 7,
        }],
        vec![super::later::waiting_rollout()],
        vec![Op::NoteAccesses(vec![
            swarmr_state::command::origin::Access {
                origin: origin(1),
                action: "exec".to_owned(),
                name: "web on one: sh".to_owned(),
            },
        ])],
        vec![Op::ChangeOperation(Box::new(
            swarmr_state::objects::volume::OperationChange::Cancel { id: 1 },
        ))],
        vec![swarmr_state::command::OidcChange::Remove.into()],
    ]
    .concat();
    let mut changes = Vec::<Change>::new();
    let mut actions = Vec::new();
    for op in &ops {
        match op {
            Op::Plan(plan) => changes.extend_from_slice(plan),
            Op::SteerService { steer, .. } => actions.push(*steer),
            _ => {}
        }
    }
    assert_all_variants_sampled(("state/command/change.rs", "Change"), &changes);
    assert_all_variants_sampled((SOURCE_FILE, "ServiceAction"), &actions);
    check_all_variants(&mut group, (SOURCE_FILE, "Op"), &ops);
    let op = Op::RemoveNetwork {
        id: swarmr_spec::NetworkId::from_bits(2),
    };
    let at = Timestamp(1_000);
    let command = Command::new(at, op);
    check_sample(&mut group, "Command", &command);
    let with_origin = Command {
        origin: Some(Box::new(origin(1))),
        ..command
    };
    check_sample(&mut group, "Command-asked-for", &with_origin);
    group.finish();
}
