//! Admission of the cluster's registry credentials.

use serde_json::Value;
use swarmr_api_types::registry::RegistryLogin;
use swarmr_http_server::error::ApiError;
use swarmr_io::credential::{self, AuthConfig};
use swarmr_spec::image;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::validate::Problem;
use swarmr_state::objects::registry::Credential;

use super::problem;
use crate::http::lenient::{decode, parse};

/// Aliases of `docker.io`.
const DOCKER_HUB: [&str; 4] = [
    "docker.io",
    "index.docker.io",
    "registry-1.docker.io",
    "hub.docker.com",
];

/// Parses and validates a login request, and returns the registry's name and the credential.
pub(crate) fn registry(body: &[u8]) -> Result<(String, Credential), ApiError> {
    let mut value = parse(body)?;
    // Remove the password before decoding, because decoding errors quote their input.
    let password = value.as_object_mut().and_then(|it| it.remove("Password"));
    let password = match password {
        None => String::new(),
        Some(Value::String(text)) => text,
        Some(_) => {
            return Err(ApiError::bad_request(
                "invalid request: Password: expected a string",
            ));
        }
    };
    let req: RegistryLogin = decode(value)?;
    let mut problems = Vec::new();
    let name = registry_name(&req.name).unwrap_or_else(|problem| {
        problems.push(problem);
        String::new()
    });
    let has_login = !req.username.is_empty() && !password.is_empty();
    let is_incomplete = req.username.is_empty() != password.is_empty();
    if is_incomplete || has_login != req.helper.is_empty() {
        problems.push(problem(
            "Username",
            &format!("{:?}", req.username),
            "expected either Username and Password, or Helper",
        ));
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    if !req.helper.bytes().all(is_allowed) {
        problems.push(problem(
            "Helper",
            &format!("{:?}", req.helper),
            "expected the NAME of a credential helper docker-credential-NAME, such as ecr-login",
        ));
    }
    if !problems.is_empty() {
        return Err(ApiError::invalid("registry", problems));
    }
    if !has_login {
        return Ok((name, Credential::Helper(req.helper)));
    }
    let login = AuthConfig::new(req.username.clone(), password, credential::server(&name));
    let auth = login
        .to_json()
        .map_err(|_| ApiError::bad_request("cannot encode the credentials as JSON"))?;
    let credential = Credential::Login {
        username: req.username,
        auth: SecretPayload::new(auth),
    };
    Ok((name, credential))
}

/// Normalizes a registry's name or URL to the form used in image references.
pub(crate) fn registry_name(text: &str) -> Result<String, Problem> {
    let name = text.strip_prefix("https://").unwrap_or(text);
    let name = name.split('/').next().unwrap_or(name);
    if DOCKER_HUB.contains(&name) {
        return Ok("docker.io".to_owned());
    }
    let reference = format!("{name}/image");
    if image::check_reference(&reference).is_ok() && image::registry(&reference) == name {
        Ok(name.to_owned())
    } else {
        Err(problem(
            "Name",
            &format!("{text:?}"),
            "expected a registry host as it appears in image names, such as registry.example.com or localhost:5000",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_name_is_normalized_as_in_image_references() {
        for (text, name) in [
            ("registry.example.com", "registry.example.com"),
            ("https://registry.example.com/v2/", "registry.example.com"),
            ("localhost:5000", "localhost:5000"),
            ("https://index.docker.io/v1/", "docker.io"),
            ("docker.io", "docker.io"),
        ] {
            assert_eq!(registry_name(text).as_deref(), Ok(name), "{text}");
        }
        for invalid in ["", "alpine", "a b.c", "/", "host:99999", "a.b:x"] {
            let error = registry_name(invalid).unwrap_err().allowed;
            assert!(
                error.contains("expected a registry host"),
                "{invalid}: {error}"
            );
        }
    }

    #[test]
    fn a_login_is_a_user_with_a_password_or_a_helper() {
        let read = |body: &str| registry(body.as_bytes());
        let (name, credential) =
            read(r#"{"Name":"a.b","Username":"u","Password":"hunter2"}"#).unwrap();
        assert_eq!(name, "a.b");
        assert!(!format!("{credential:?}").contains("hunter2"));
        let Credential::Login { username, auth } = credential else {
            panic!("no login");
        };
        assert_eq!(username, "u");
        assert!(read(r#"{"name":"a.b","username":"u","password":"hunter2"}"#).is_ok());
        let auth: Value = serde_json::from_slice(auth.expose()).unwrap();
        let sent =
            serde_json::json!({"username": "u", "password": "hunter2", "serveraddress": "a.b"});
        assert_eq!(auth, sent);
        assert_eq!(
            read(r#"{"Name":"a.b","Helper":"ecr-login"}"#),
            Ok(("a.b".to_owned(), Credential::Helper("ecr-login".to_owned())))
        );
        for invalid in [
            r#"{"Name":"a.b"}"#,
            r#"{"Name":"a.b","Username":"u"}"#,
            r#"{"Name":"a.b","Password":"hunter2"}"#,
            r#"{"Name":"a.b","Password":["hunter2"],"Username":"u"}"#,
            r#"{"Name":"a.b","Username":"u","Password":"hunter2","Helper":"x"}"#,
            r#"{"Name":"a.b","Username":"u","Helper":"x"}"#,
            r#"{"Name":"a.b","Helper":"../x"}"#,
        ] {
            let refused = read(invalid).unwrap_err();
            assert!(!refused.body.message.contains("hunter2"), "{refused:?}");
        }
    }
}
