//! Invalid mounts and volume settings. The API accepts some mounts with a warning, as Swarm does.

use serde_json::json;

use super::super::refusal::{BadInput, bad_input, command};
use super::bad_service;

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    vec![
        bad_input(
            "a replication interval that is too short",
            command(
                "service create --mount src=data,dst=/x --volume-replicate data:every=1s web:1",
                2,
                &["1s", "10s to 168h"],
            ),
            bad_service(
                "/TaskTemplate/ContainerSpec/Mounts",
                json!([{"Source": "data", "Target": "/x",
                    "VolumeOptions": {"Labels": {"io.swarmr.replicate": "every=1s"}}}]),
                400,
                &["io.swarmr.replicate", "10s to 168h"],
            ),
        ),
        bad_input(
            "a backup to an unknown destination",
            command(
                "service create --mount src=data,dst=/x --volume-backup data:to=nowhere web:1",
                1,
                &["nowhere", "backup destination create"],
            ),
            None,
        ),
        bad_input(
            "a misspelt field of the snapshot command",
            None,
            bad_service(
                "/Swarmr",
                json!({"SnapshotCommand": {"Command": ["sync"], "Timeuot": 1}}),
                400,
                &["Swarmr.SnapshotCommand.Timeuot", "unknown setting"],
            ),
        ),
        bad_input(
            "a bind mount of a relative path",
            command(
                "service create --mount type=bind,source=data,target=/x web:1",
                2,
                &["source=data", "absolute path"],
            ),
            None,
        ),
        bad_input(
            "a bind mount without a source",
            command(
                "service create --mount type=bind,target=/x web:1",
                2,
                &["a source"],
            ),
            None,
        ),
        bad_input(
            "negative memory",
            command(
                "service create --mount type=tmpfs,target=/x,tmpfs-size=-1 web:1",
                2,
                &["-1", "512m"],
            ),
            None,
        ),
    ]
}
