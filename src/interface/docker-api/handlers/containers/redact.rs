//! Removes the values of secrets from descriptions of containers, for every role.

use serde_json::Value;
use swarmr_spec::container::{LABEL_SECRET_ARGS, LABEL_SECRET_ENV};
use swarmr_spec::redact::REDACTED;

/// Replaces the values of the variables that the agent took from secrets.
pub(super) fn secret_variables(container: &mut Value) {
    let Some(config) = container.get_mut("Config") else {
        return;
    };
    let Some(names) = config["Labels"][LABEL_SECRET_ENV]
        .as_str()
        .map(str::to_owned)
    else {
        return;
    };
    let variables = config.get_mut("Env").and_then(Value::as_array_mut);
    for variable in variables.into_iter().flatten() {
        if let Some((name, _)) = variable.as_str().and_then(|it| it.split_once('='))
            // In Kubernetes, a name can have commas.
            && format!(",{names},").contains(&format!(",{name},"))
        {
            *variable = format!("{name}={REDACTED}").into();
        }
    }
}

/// Replaces a command line that includes a secret, in an inspection or in an entry of a list.
pub(super) fn secret_command(container: &mut Value) {
    let mut labels = ["/Config/Labels", "/Labels"]
        .into_iter()
        .filter_map(|it| container.pointer(it));
    if !labels.any(|labels| labels.get(LABEL_SECRET_ARGS).is_some()) {
        return;
    }
    for pointer in [
        "/Command",
        "/Path",
        "/Args",
        "/Config/Entrypoint",
        "/Config/Cmd",
    ] {
        match container.pointer_mut(pointer) {
            Some(Value::Array(words)) => *words = vec![REDACTED.into()],
            Some(Value::String(text)) => REDACTED.clone_into(text),
            _ => {}
        }
    }
}

/// Replaces the command lines with a secret in the result of `docker system df`.
pub(super) fn secret_commands_in_usage(usage: &mut Value) {
    for list in ["/Containers", "/ContainerUsage/Items"] {
        let containers = usage.pointer_mut(list).and_then(Value::as_array_mut);
        containers.into_iter().flatten().for_each(secret_command);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_listed_variables_lose_their_values() {
        let env = [
            "PASSWORD=a=b",
            "PASS=plain",
            "KEY=two\nlines",
            "KEY",
            "KEYS=plain",
        ];
        let mut container =
            json!({"Config": {"Env": env, "Labels": {LABEL_SECRET_ENV: "PASSWORD,KEY"}}});
        secret_variables(&mut container);
        assert_eq!(
            container["Config"]["Env"],
            json!([
                "PASSWORD=<redacted>",
                "PASS=plain",
                "KEY=<redacted>",
                "KEY",
                "KEYS=plain"
            ])
        );
    }

    #[test]
    fn a_command_with_a_secret_is_hidden_in_inspections_and_lists() {
        for (label, is_hidden) in [(LABEL_SECRET_ARGS, true), ("other", false)] {
            let config =
                json!({"Labels": {label: ""}, "Cmd": ["hunter2"], "Entrypoint": ["hunter2"]});
            for mut container in [
                json!({"Path": "hunter2", "Args": ["hunter2"], "Config": config}),
                json!({"Command": "app hunter2", "Labels": {label: ""}}),
            ] {
                secret_command(&mut container);
                assert_eq!(container.to_string().contains("hunter2"), !is_hidden);
            }
        }
    }

    #[test]
    fn disk_usage_hides_commands_with_a_secret_in_both_formats() {
        let containers = json!([{"Command": "app hunter2", "Labels": {LABEL_SECRET_ARGS: ""}}]);
        let mut usage = json!({"Containers": containers, "ContainerUsage": {"Items": containers}});
        secret_commands_in_usage(&mut usage);
        assert!(!usage.to_string().contains("hunter2"), "{usage}");
    }

    #[test]
    fn other_responses_are_unchanged() {
        for original in [
            json!([]),
            json!({"Config": null}),
            json!({"Config": {"Env": ["A=b"], "Labels": null}}),
            json!({"Config": {"Env": null, "Labels": {LABEL_SECRET_ENV: "A"}}}),
        ] {
            let mut container = original.clone();
            secret_variables(&mut container);
            assert_eq!(container, original);
        }
    }
}
