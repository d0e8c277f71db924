//! The contexts of Docker's client that `init`, `join` and `login` create. `uninstall` removes this host's.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use swarmr_client::{Identity, SshAddress};
use swarmr_os::file::write_atomically;
use swarmr_spec::shell::quote;

use super::context::Context;
use super::endpoint::{context_id, docker_config_dir};
use super::options::{DEFAULT_SOCKET, DEFAULT_STATE_DIR};
use super::user_path::{UserPath, variable};
use crate::output::failure::Failure;
use crate::output::safe_format;

const NAME: &str = "swarmr";
/// Distinguishes our context from one of the same name that a user created.
const DESCRIPTION: &str = "swarmr on this host";
const SSH_DESCRIPTION: &str = "swarmr over SSH";
const LOGIN_DESCRIPTION: &str = "swarmr with single sign-on";

/// Creates the context for `socket`, and explains how to use it unless `is_quiet`. A failure is only a
/// warning, because the node is in its cluster by now.
pub(crate) fn create(context: &Context, socket: &Path, is_quiet: bool) {
    let host = host(socket);
    let stores = stores();
    let is_usable = create_in_all(context, &stores, NAME, DESCRIPTION, &host);
    if is_quiet {
        return;
    }
    context.say(&if is_usable {
        safe_format!(
            "\nTo use the docker command with this cluster, add \"--context {}\", or make that the default:\n\n    \
             docker context use {}",
            NAME,
            NAME
        )
    } else {
        safe_format!(
            "\nTo use the docker command with this cluster:\n\n    export DOCKER_HOST={}",
            quote(&host)
        )
    });
    if let Some(user) = stores.iter().find_map(|store| store.0.owner.as_ref()) {
        context.say(&safe_format!(
            "\nWithout sudo, {} must be in the group swarmr, which is equivalent to root access.",
            user.name
        ));
    }
}

/// Like [`create`], for a manager on another host. The name includes that host, so that each cluster
/// has its own context.
pub(crate) fn create_over_ssh(context: &Context, manager: &SshAddress, is_quiet: bool) {
    let name = format!("{NAME}-{}", manager.host().replace(':', "-"));
    // Without the socket, Docker's client would reach the engine.
    let host = manager.with_explicit_socket().to_string();
    let is_usable = create_in_all(context, &stores(), &name, SSH_DESCRIPTION, &host);
    if is_quiet {
        return;
    }
    if is_usable {
        explain_selection(context, &name);
    } else {
        let host = quote(&manager.to_string());
        context.say(&safe_format!(
            "\nTo use this cluster from here:\n\n    export SWARMR_HOST={}",
            host
        ));
    }
}

/// Stores the certificate from `swarmr login`, in place of an earlier one. Returns the context's name.
pub(crate) fn store_login(
    ui_host: &str,
    address: &str,
    identity: &Identity,
) -> Result<String, Failure> {
    let name = format!("oidc-{}", ui_host.replace(':', "-"));
    let metadata = metadata(&name, LOGIN_DESCRIPTION, &format!("tcp://{address}"));
    let stores = stores();
    if stores.is_empty() {
        return Err(
            Failure::error("cannot store the certificate").next("Set HOME or DOCKER_CONFIG.")
        );
    }
    for store in stores {
        let stored = store
            .0
            .as_owner(|| store.store_login(&name, &metadata, identity));
        stored.map_err(|error| {
            let directory = store.0.path.display();
            Failure::error(format!(
                "cannot create the Docker context \"{name}\" in {directory}: {error}"
            ))
        })?;
    }
    Ok(name)
}

/// Returns whether [`store_login`] made the context.
pub(super) fn is_login(name: &str) -> bool {
    let directory = docker_config_dir()
        .join("contexts/meta")
        .join(context_id(name));
    let found = read_json(&directory.join("meta.json")).ok().flatten();
    found.is_some_and(|it| it["Metadata"]["Description"] == LOGIN_DESCRIPTION)
}

/// Says how to use the new context of a cluster on other hosts.
pub(crate) fn explain_selection(context: &Context, name: &str) {
    let is_chosen = ["SWARMR_HOST", "SWARMR_CONTEXT", "SWARMR_SOCKET"]
        .into_iter()
        .any(|name| variable(name).is_some());
    context.say(&if !is_chosen && only_cluster().as_deref() == Some(name) {
        safe_format!(
            "\nswarmr now uses this cluster. Run \"swarmr deploy\" in a directory with a Compose file.\n\
             The docker command, from version 24 on, can use it too: docker --context {}",
            name
        )
    } else {
        safe_format!(
            "\nTo use this cluster from here, select its context:\n\n    export SWARMR_CONTEXT={}\n\n\
             The docker command, from version 24 on, can use it too: docker --context {}",
            name,
            name
        )
    });
}

/// Returns the context that [`create_over_ssh`] or [`store_login`] made, unless there are several or this host is a node.
pub(crate) fn only_cluster() -> Option<String> {
    let is_absent = |path: &str| Path::new(path).try_exists().is_ok_and(|exists| !exists);
    if !is_absent(DEFAULT_SOCKET) || !is_absent(DEFAULT_STATE_DIR) {
        return None;
    }
    let directories = fs::read_dir(docker_config_dir().join("contexts/meta")).ok()?;
    let all =
        directories.filter_map(|entry| read_json(&entry.ok()?.path().join("meta.json")).ok()?);
    let mut ours = all.filter(|found| {
        let description = &found["Metadata"]["Description"];
        description == SSH_DESCRIPTION || description == LOGIN_DESCRIPTION
    });
    let first = ours.next().filter(|_| ours.next().is_none())?;
    first["Name"].as_str().map(str::to_owned)
}

/// Returns whether the context now exists in every store.
fn create_in_all(
    context: &Context,
    stores: &[Store],
    name: &str,
    description: &str,
    host: &str,
) -> bool {
    let mut is_usable = !stores.is_empty();
    for store in stores {
        if let Err(error) = store.0.as_owner(|| store.create(name, description, host)) {
            is_usable = false;
            context.say(&format!(
                "Warning: cannot create the Docker context \"{name}\" in {}: {error}",
                store.0.path.display()
            ));
        }
    }
    is_usable
}

/// Removes the contexts that [`create`] made for `socket`, and returns a line for each.
pub(crate) fn remove(socket: &Path) -> Result<String, Failure> {
    let host = host(socket);
    let mut lines = Vec::new();
    for store in stores() {
        let what = format!(
            "the Docker context \"{NAME}\" from {}",
            store.0.path.display()
        );
        match store.0.as_owner(|| store.remove(&host)) {
            Ok(true) => lines.push(format!("Removed {what}")),
            Ok(false) => {}
            Err(error) => return Err(Failure::error(format!("cannot remove {what}: {error}"))),
        }
    }
    Ok(lines.join("\n"))
}

fn host(socket: &Path) -> String {
    let socket = std::path::absolute(socket).unwrap_or_else(|_| socket.to_owned());
    format!("unix://{}", socket.display())
}

fn stores() -> Vec<Store> {
    let chosen = variable("DOCKER_CONFIG").map(PathBuf::from);
    let paths = UserPath::all(chosen, ".docker");
    paths.into_iter().map(Store).collect()
}

/// One user's configuration directory of Docker's client.
#[derive(Debug)]
struct Store(UserPath);

impl Store {
    fn metadata_directory(&self, name: &str) -> PathBuf {
        self.0.path.join("contexts/meta").join(context_id(name))
    }

    fn create(&self, name: &str, description: &str, host: &str) -> io::Result<()> {
        let directory = self.metadata_directory(name);
        let file = directory.join("meta.json");
        if let Some(existing) = read_json(&file)? {
            return match existing["Endpoints"]["docker"]["Host"].as_str() {
                Some(other) if other == host => Ok(()),
                other => Err(io::Error::other(format!(
                    "a context of that name exists for {}",
                    other.unwrap_or("another endpoint")
                ))),
            };
        }
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&directory)?;
        fs::write(file, metadata(name, description, host).to_string())
    }

    fn store_login(&self, name: &str, metadata: &Value, identity: &Identity) -> io::Result<()> {
        let directory = self.metadata_directory(name);
        let file = directory.join("meta.json");
        if read_json(&file)?.is_some_and(|it| it["Metadata"]["Description"] != LOGIN_DESCRIPTION) {
            return Err(io::Error::other("another context of that name exists"));
        }
        let tls = self
            .0
            .path
            .join("contexts/tls")
            .join(context_id(name))
            .join("docker");
        for directory in [&directory, &tls] {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(directory)?;
        }
        write_atomically(&tls.join("ca.pem"), 0o600, &identity.ca)?;
        write_atomically(&tls.join("cert.pem"), 0o600, &identity.certificate)?;
        write_atomically(&tls.join("key.pem"), 0o600, &identity.key)?;
        write_atomically(&file, 0o600, metadata.to_string().as_bytes())
    }

    /// Returns false if there is no context of ours.
    fn remove(&self, host: &str) -> io::Result<bool> {
        let directory = self.metadata_directory(NAME);
        let is_ours = |found: Value| {
            found["Metadata"]["Description"] == DESCRIPTION
                && found["Endpoints"]["docker"]["Host"] == host
        };
        let found = read_json(&directory.join("meta.json"));
        if !found.ok().flatten().is_some_and(is_ours) {
            return Ok(false);
        }
        // Docker's client refuses to run if its current context is missing.
        let file = self.0.path.join("config.json");
        if let Ok(Some(Value::Object(mut config))) = read_json(&file)
            && config.remove("currentContext").is_some_and(|it| it == NAME)
        {
            fs::write(file, serde_json::to_vec_pretty(&config)?)?;
        }
        fs::remove_dir_all(directory)?;
        Ok(true)
    }
}

fn metadata(name: &str, description: &str, host: &str) -> Value {
    json!({
        "Name": name,
        "Metadata": {"Description": description},
        "Endpoints": {"docker": {"Host": host, "SkipTLSVerify": false}},
    })
}

fn read_json(file: &Path) -> io::Result<Option<Value>> {
    match fs::read(file) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
