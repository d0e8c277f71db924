//! Mounts that the command line refuses. The API accepts them with a warning, as Swarm does.

use super::super::refusal::{BadInput, bad_input, command};

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    vec![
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
