//! Removes the values of secrets from the inspection of a container.

use serde_json::Value;
use swarmr_spec::container::LABEL_SECRET_ENV;

const REDACTED: &str = "<redacted>";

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
            && names.split(',').any(|it| it == name)
        {
            *variable = format!("{name}={REDACTED}").into();
        }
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
