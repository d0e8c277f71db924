//! Redacts an engine's descriptions of containers, commands, images and volumes for viewers.
//!
//! Every description that an engine returns passes through here, whatever its endpoint. Fields are
//! recognized by their keys, at any depth. [`swarmr_spec::redact`] has the same rules for specs.

use hyper::{Method, Response};
use serde_json::Value;
use swarmr_api_types::uri::segments;
use swarmr_http_server::reply;
use swarmr_spec::redact::{REDACTED, redact_variable, redact_volume_options};

use super::key_order::{KeyOrder, Ordered};
use crate::context::Api;
use crate::{Body, HandlerResult};

const LABEL_SERVICE: &str = "com.docker.swarm.service.name";

/// Returns whether the response to a request is one JSON document, and not a stream or a file.
pub(super) fn is_description(method: &Method, path: &str) -> bool {
    let is_stream = match segments(path).as_slice() {
        [kind, _, action] if kind == "containers" => {
            matches!(action.as_str(), "logs" | "stats" | "archive")
        }
        _ => false,
    };
    method == Method::GET && !is_stream
}

pub(super) async fn redact_response(api: &Api, response: Response<Body>) -> HandlerResult {
    let bytes = api.engine.read_bytes(response).await?;
    let mut description: Value = api.engine.parse(&bytes)?;
    let order: KeyOrder = api.engine.parse(&bytes)?;
    redact(api, &mut description);
    reply::ok(&Ordered(&description, &order))
}

/// Redacts a description unless the caller is an operator of its object. One that names no service is
/// redacted for all who are viewers in some namespace.
pub(super) fn redact(api: &Api, description: &mut Value) {
    if !api.caller.is_viewer_anywhere() {
        return;
    }
    let labels = [&description["Labels"], &description["Config"]["Labels"]];
    let service = labels.into_iter().find_map(|it| it[LABEL_SERVICE].as_str());
    if service.is_none_or(|name| api.is_viewer_of(&api.control.local_state(), name)) {
        redact_fields(description);
    }
}

fn redact_fields(value: &mut Value) {
    let fields = match value {
        Value::Object(fields) => fields,
        Value::Array(items) => return items.iter_mut().for_each(redact_fields),
        _ => return,
    };
    let is_build_step = fields.contains_key("UsageCount");
    for (key, field) in fields {
        match (key.as_str(), field) {
            ("Labels", _) => {}
            ("Env", Value::Array(entries)) => {
                for entry in entries {
                    if let Value::String(entry) = entry {
                        redact_variable(entry);
                    }
                }
            }
            ("Entrypoint" | "Cmd" | "Args" | "OnBuild" | "arguments", Value::Array(words))
                if !words.is_empty() =>
            {
                *words = vec![REDACTED.into()];
            }
            // The first word is the kind of health check.
            ("Test", Value::Array(words)) if words.len() > 1 => {
                words.truncate(1);
                words.push(REDACTED.into());
            }
            // The steps of a build have its arguments.
            ("Command" | "CreatedBy", Value::String(line)) => keep_first_word(line),
            ("Description", Value::String(line)) if is_build_step => keep_first_word(line),
            // The last column is the command line, which can have any secret that the process reads.
            ("Processes", Value::Array(rows)) => {
                for row in rows.iter_mut().filter_map(Value::as_array_mut) {
                    if let Some(Value::String(line)) = row.last_mut() {
                        keep_first_word(line);
                    }
                }
            }
            ("LogConfig", log) => {
                let options = log.get_mut("Config").and_then(Value::as_object_mut);
                for option in options.into_iter().flat_map(|it| it.values_mut()) {
                    *option = REDACTED.into();
                }
            }
            ("Options", options) => redact_volume_options(options),
            (_, field) => redact_fields(field),
        }
    }
}

fn keep_first_word(line: &mut String) {
    if let Some(at) = line.find(char::is_whitespace) {
        line.replace_range(at.., &format!(" {REDACTED}"));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn no_description_keeps_a_value() {
        let words = json!(["run", "hunter2"]);
        let config = json!({
            "Env": ["KEY=hunter2"], "Cmd": words, "Entrypoint": words,
            "Healthcheck": {"Test": ["CMD-SHELL", "hunter2"]},
        });
        let volume = json!({"Options": {"o": "password=hunter2"}});
        let host = json!({
            "LogConfig": {"Config": {"token": "hunter2"}},
            "Mounts": [{"VolumeOptions": {"DriverConfig": volume}}],
        });
        let step = json!({"UsageCount": 1, "Description": "exec sh -c hunter2"});
        for mut description in [
            json!({"Args": words, "Config": config, "HostConfig": host}),
            json!({"ContainerConfig": config}),
            json!([{"CreatedBy": "|1 KEY=hunter2 /bin/sh -c make"}]),
            json!({"ProcessConfig": {"arguments": words}}),
            json!({"Processes": [["7", "run hunter2"]]}),
            json!({"Containers": [{"Command": "run hunter2"}], "BuildCache": [step]}),
            json!({"Volumes": [volume]}),
        ] {
            redact_fields(&mut description);
            let text = description.to_string();
            assert!(!text.contains("hunter2"), "{text}");
        }
    }

    #[test]
    fn names_and_labels_stay() {
        let config = |env: &str| json!({"Env": [env], "Cmd": null, "Labels": {"Command": "a b"}});
        let mut description = config("KEY=hunter2");
        redact_fields(&mut description);
        assert_eq!(description, config("KEY=<redacted>"));
    }

    #[test]
    fn only_streams_and_files_are_exempt() {
        for (path, expected) in [
            ("/containers/a/logs", false),
            ("/containers/logs/json", true),
            ("/volumes/logs", true),
            ("/images/a/logs/history", true),
        ] {
            assert_eq!(is_description(&Method::GET, path), expected, "{path}");
        }
    }
}
