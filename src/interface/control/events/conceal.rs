//! Removes secrets from an error that a task may have quoted them in. Performs no I/O.

use std::cmp::Reverse;

use swarmr_spec::ServiceSpec;
use swarmr_spec::file::FileId;
use swarmr_spec::redact::REDACTED;
use swarmr_state::State;

/// Shorter values, such as `1` or `true`, are part of too many ordinary words.
const VALUE_BYTES_MIN: usize = 6;

/// Replaces each line of the secrets and of the variables that these services have. Those of other
/// services stay, or a task could test its guesses of them.
pub(super) fn conceal(text: &str, specs: &[&ServiceSpec], state: &State) -> String {
    let secrets = specs
        .iter()
        .flat_map(|it| it.files())
        .filter_map(|file| match file.id {
            FileId::Secret(id) => std::str::from_utf8(state.secret(id)?.spec.data.expose()).ok(),
            FileId::Config(_) => None,
        });
    let is_public = |value: &str| {
        specs
            .iter()
            .any(|spec| spec.name.contains(value) || spec.images().any(|it| it.contains(value)))
    };
    let containers = specs.iter().flat_map(|it| it.container_specs());
    let variables = containers
        .flat_map(|it| &it.env)
        .filter_map(|it| Some(it.split_once('=')?.1))
        .filter(|value| !is_public(value));
    let mut values = Vec::from_iter(secrets.chain(variables).flat_map(str::lines).map(str::trim));
    values.retain(|it| it.len() >= VALUE_BYTES_MIN && text.contains(*it));
    // One value may contain another.
    values.sort_by_key(|it| Reverse(it.len()));
    values.iter().fold(text.to_owned(), |text, value| {
        text.replace(*value, REDACTED)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::certificates::testing::{cluster, create_secret};

    #[test]
    fn only_the_values_of_the_service_are_concealed() {
        let mut state = cluster();
        create_secret(&mut state, "own", "own-password\n");
        create_secret(&mut state, "other", "other-password");
        let id = state
            .newest_file_id(swarmr_spec::file::FileKind::Secret, "own")
            .unwrap();
        let file = json!({"Name": "own", "UID": "0", "GID": "0", "Mode": 256});
        let spec = json!({"Name": "shop_web", "TaskTemplate": {"ContainerSpec": {
            "Env": ["KEY=hunter2", "URL=db://hunter2@db", "DEBUG=1", "HOST=shop_web"],
            "Secrets": [{"SecretID": id, "SecretName": "own", "File": file}],
        }}});
        let spec: ServiceSpec = serde_json::from_value(spec).unwrap();
        let text = "shop_web: exit 1: db://hunter2@db hunter2 own-password other-password";
        assert_eq!(
            conceal(text, &[&spec], &state),
            "shop_web: exit 1: <redacted> <redacted> <redacted> other-password"
        );
    }
}
