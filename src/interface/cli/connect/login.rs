//! Reads the registry credentials that `docker login` stores in `config.json` or a credential
//! helper.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use serde::Deserialize;
use swarmr_io::credential::{AuthConfig, ask_helper, server};
use swarmr_spec::image::registry;
use swarmr_spec::shell::quote;

use super::endpoint::docker_config_dir;
use super::input;
use crate::output::failure::Failure;

/// The relevant fields of Docker's `config.json`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Config {
    auths: BTreeMap<String, Entry>,
    creds_store: String,
    cred_helpers: BTreeMap<String, String>,
}

impl Config {
    /// Older clients and CI templates use a URL as the key.
    fn entry(&self, server: &str) -> Option<&Entry> {
        let mut entries = self.auths.iter();
        let mut same_host = || entries.find(|(key, _)| host_of(key) == host_of(server));
        self.auths.get(server).or_else(|| Some(same_host()?.1))
    }
}

fn host_of(key: &str) -> &str {
    let rest = key.split_once("://").map_or(key, |(_, rest)| rest);
    rest.split_once('/').map_or(rest, |(host, _)| host)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    auth: String,
    username: String,
    password: String,
    identitytoken: String,
}

impl std::fmt::Debug for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(login)")
    }
}

/// Returns the credentials for an image's registry, encoded for the `X-Registry-Auth` header. Fails
/// if there are none.
pub(crate) async fn for_image(image: &str) -> Result<String, Failure> {
    find_for_image(image).await?.ok_or_else(|| {
        let host = registry(image);
        Failure::error(format!(
            "{} has no credentials for {host}",
            path().display()
        ))
        .next(format!(
            "Run \"docker login {}\", or omit --with-registry-auth.",
            quote(host)
        ))
    })
}

/// Returns the path of the current user's Docker configuration.
fn path() -> PathBuf {
    docker_config_dir().join("config.json")
}

/// Like `for_image`, but returns `None` if there are no credentials.
pub(crate) async fn find_for_image(image: &str) -> Result<Option<String>, Failure> {
    let json = find_for_registry(registry(image)).await?;
    Ok(json.map(|json| URL_SAFE.encode(json)))
}

/// Returns the registries that the user has logged in to.
pub(crate) fn registries() -> Result<BTreeSet<String>, Failure> {
    let config = read(&path())?;
    let servers = config.auths.keys().chain(config.cred_helpers.keys());
    let hosts = servers.map(|server| match host_of(server) {
        "index.docker.io" => "docker.io".to_owned(),
        host => host.to_owned(),
    });
    Ok(hosts.collect())
}

/// Returns the credentials for a registry as Docker's `AuthConfig` in JSON, if there are any.
pub(crate) async fn find_for_registry(host: &str) -> Result<Option<Vec<u8>>, Failure> {
    let config = read(&path())?;
    let server = server(host);
    let helper = config
        .cred_helpers
        .get(server)
        .unwrap_or(&config.creds_store);
    let auth = if helper.is_empty() {
        config
            .entry(server)
            .and_then(|entry| stored_credentials(entry, server))
    } else {
        ask_helper(helper, server).await.map_err(|error| {
            Failure::error(format!(
                "docker-credential-{helper} returned no credentials for {host}: {error}"
            ))
        })?
    };
    let Some(auth) = auth else {
        return Ok(None);
    };
    let json = auth
        .to_json()
        .map_err(|error| Failure::error(error.to_string()))?;
    Ok(Some(json))
}

fn read(path: &Path) -> Result<Config, Failure> {
    let failed =
        |error: &dyn std::fmt::Display| Failure::error(format!("{}: {error}", path.display()));
    match input::file_text(path) {
        Ok(text) if text.trim().is_empty() => Ok(Config::default()),
        Ok(text) => serde_json::from_str(&text).map_err(|error| failed(&error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Config::default()),
        Err(error) => Err(failed(&error)),
    }
}

/// Returns the credentials stored in `config.json` itself.
fn stored_credentials(entry: &Entry, server: &str) -> Option<AuthConfig> {
    if !entry.identitytoken.is_empty() {
        return Some(AuthConfig::of_token(entry.identitytoken.clone(), server));
    }
    if entry.auth.is_empty() && !entry.username.is_empty() {
        return Some(AuthConfig::new(
            entry.username.clone(),
            entry.password.clone(),
            server,
        ));
    }
    let text = String::from_utf8(STANDARD.decode(&entry.auth).ok()?).ok()?;
    let (username, password) = text.split_once(':')?;
    let password = password.trim_end_matches('\0');
    let login = AuthConfig::new(username.to_owned(), password.to_owned(), server);
    Some(login)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_keys_plain_passwords_and_empty_files_are_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(read(file.path()).unwrap().auths.is_empty());
        let text = r#"{"auths": {"https://host:5000/v2/": {"username": "a", "password": "b"}}}"#;
        std::fs::write(&file, format!("\u{feff}{text}")).unwrap();
        let config = read(file.path()).unwrap();
        assert!(config.entry("host").is_none());
        let login = stored_credentials(config.entry("host:5000").unwrap(), "host:5000");
        assert_eq!(
            serde_json::to_string(&login).unwrap(),
            r#"{"username":"a","password":"b","serveraddress":"host:5000"}"#
        );
    }

    #[test]
    fn logins_are_read_from_dockers_file() {
        let config: Config = serde_json::from_str(
            r#"{"auths": {"host:5000": {"auth": "YTpiOmM="}, "other": {"identitytoken": "t"}, "kept": {}},
                "credHelpers": {"kept": "pass"}, "HttpHeaders": {}}"#,
        )
        .unwrap();
        let login = |server: &str| {
            let auth = stored_credentials(&config.auths[server], server)?;
            Some(serde_json::to_string(&auth).unwrap())
        };
        assert_eq!(
            login("host:5000").unwrap(),
            r#"{"username":"a","password":"b:c","serveraddress":"host:5000"}"#
        );
        assert_eq!(
            login("other").unwrap(),
            r#"{"identitytoken":"t","serveraddress":"other"}"#
        );
        assert_eq!(login("kept"), None);
        assert!(!format!("{config:?}").contains("YTpi"));
    }
}
