//! Admission of backup destinations and their credentials. No error quotes a credential.

use serde::de::DeserializeOwned;
use serde_json::Value;
use swarmr_api_types::destination::{
    ClusterRestore, DestinationCreate, DestinationCredentials, DestinationUpdate,
};
use swarmr_http_server::error::ApiError;
use swarmr_spec::protection::{DestinationSpec, Location, validate_destination_name};
use swarmr_spec::secret::SecretPayload;

use crate::http::lenient::{decode, parse};

const CREDENTIALS: &str = "Credentials";

/// Returns the name and the spec of a new destination.
pub(crate) fn destination(body: &[u8]) -> Result<(String, DestinationSpec), ApiError> {
    let create: DestinationCreate = read(body)?;
    validate_destination_name(&create.name).map_err(invalid)?;
    let spec = new_spec(&create.location, create.credentials)?;
    Ok((create.name, spec))
}

/// Returns `stored` with the credentials of an update.
/// The flag is whether the request takes the destination over.
pub(crate) fn destination_update(
    body: &[u8],
    stored: &DestinationSpec,
) -> Result<(DestinationSpec, bool), ApiError> {
    let update: DestinationUpdate = read(body)?;
    if update == DestinationUpdate::default() {
        return Err(ApiError::bad_request(
            "invalid destination update: it changes nothing; set at least one credential",
        ));
    }
    if update.take_over && update.credentials != DestinationCredentials::default() {
        return Err(ApiError::bad_request(
            "invalid destination update: change the credentials first, and then take it over",
        ));
    }
    Ok((
        with_credentials(stored.clone(), update.credentials)?,
        update.take_over,
    ))
}

/// Returns a request to restore the cluster, and the destination that it reads from.
pub(crate) fn cluster_restore(body: &[u8]) -> Result<(ClusterRestore, DestinationSpec), ApiError> {
    let mut restore: ClusterRestore = read(body)?;
    let credentials = std::mem::take(&mut restore.credentials);
    let spec = new_spec(&restore.location, credentials)?;
    Ok((restore, spec))
}

/// Returns a body without its credentials. It is empty if the body is malformed.
pub(crate) fn without_credentials(body: &[u8]) -> Vec<u8> {
    let Ok(mut value) = parse(body) else {
        return Vec::new();
    };
    if let Some(credentials) = value.get_mut(CREDENTIALS) {
        *credentials = Value::Null;
    }
    value.to_string().into_bytes()
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let value = parse(body)?;
    // The decoder would quote a value of the wrong type.
    let has_only_strings = |credentials: &Value| {
        let fields = credentials.as_object();
        fields.is_some_and(|fields| fields.values().all(Value::is_string))
    };
    if !value.get(CREDENTIALS).is_none_or(has_only_strings) {
        return Err(ApiError::bad_request(
            "invalid request: Credentials: expected an object of strings",
        ));
    }
    decode(value)
}

fn new_spec(
    location: &str,
    credentials: DestinationCredentials,
) -> Result<DestinationSpec, ApiError> {
    let location = location.parse::<Location>().map_err(invalid)?;
    let spec = DestinationSpec::new(location, SecretPayload::default());
    with_credentials(spec, credentials)
}

fn with_credentials(
    stored: DestinationSpec,
    given: DestinationCredentials,
) -> Result<DestinationSpec, ApiError> {
    let secret = |text: Option<String>| text.map(SecretPayload::new);
    let spec = DestinationSpec {
        location: stored.location,
        password: secret(given.password).unwrap_or(stored.password),
        access_key_id: given.access_key_id.or(stored.access_key_id),
        secret_access_key: secret(given.secret_access_key).or(stored.secret_access_key),
        region: given.region.or(stored.region),
        ca_certificate: given.ca_certificate.or(stored.ca_certificate),
        ssh_key: secret(given.ssh_key).or(stored.ssh_key),
        known_hosts: given.known_hosts.or(stored.known_hosts),
    };
    spec.validate().map_err(invalid)?;
    Ok(spec)
}

fn invalid(error: impl std::error::Error) -> ApiError {
    ApiError::bad_request(error.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const BUCKET: &str = "s3:https://s3.example.com/bucket";

    fn body(location: &str, credentials: &Value) -> Vec<u8> {
        let create = json!({"name": "offsite", "location": location, "credentials": credentials});
        create.to_string().into_bytes()
    }

    #[test]
    fn an_update_keeps_the_credentials_that_it_omits() {
        let keys = json!({"password": "hunter2", "accesskeyid": "id", "secretaccesskey": "old"});
        let (name, stored) = destination(&body(BUCKET, &keys)).unwrap();
        assert_eq!(name, "offsite");
        let update = br#"{"Credentials": {"SecretAccessKey": "new"}}"#;
        let expected = DestinationSpec {
            secret_access_key: Some(SecretPayload::new("new")),
            ..stored.clone()
        };
        assert_eq!(destination_update(update, &stored), Ok((expected, false)));
        for invalid in ["{}", r#"{"Location": "/elsewhere"}"#] {
            assert!(destination_update(invalid.as_bytes(), &stored).is_err());
        }
    }

    #[test]
    fn errors_and_digests_have_no_credential() {
        for (location, credentials) in [
            ("/backups", json!("hunter2")),
            ("/backups", json!({"Password": ["hunter2"]})),
            ("/backups", json!({"Password": "hunter2\n"})),
            ("/backups", json!({"Passphrase": "hunter2"})),
            ("/backups", json!({"Password": "a", "SSHKey": "hunter2"})),
            (BUCKET, json!({"Password": "hunter2"})),
            ("ftp://user:hunter2@host/dir", json!({"Password": "a"})),
        ] {
            let message = destination(&body(location, &credentials)).unwrap_err();
            assert!(!format!("{message:?}").contains("hunter2"), "{message:?}");
        }
        let digested = |password| without_credentials(&body("/a", &json!({"Password": password})));
        assert_eq!(digested("one"), digested("another"));
        assert!(!digested("one").is_empty());
    }
}
