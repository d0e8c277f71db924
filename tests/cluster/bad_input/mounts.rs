//! Mounts that the command line refuses. The API accepts them with a warning, as Swarm does.

use super::super::refusal::{Mistake, command, mistake};

pub(super) fn mistakes() -> Vec<Mistake<'static>> {
    vec![
        mistake(
            "a bind mount of a relative path",
            command(
                "service create --mount type=bind,source=data,target=/x web:1",
                2,
                &["source=data", "absolute path"],
            ),
            None,
        ),
        mistake(
            "a bind mount without a source",
            command(
                "service create --mount type=bind,target=/x web:1",
                2,
                &["a source"],
            ),
            None,
        ),
        mistake(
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
