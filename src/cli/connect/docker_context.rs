//! The context of Docker's client that `init` and `join` create and `uninstall` removes.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::{env, io};

use nix::unistd::{Uid, User, geteuid, setfsgid, setfsuid};
use serde_json::{Value, json};

use super::context::Context;
use super::endpoint::context_id;
use crate::output::failure::Failure;
use crate::output::safe_format;

const NAME: &str = "swarmr";
/// Distinguishes our context from one of the same name that a user created.
const DESCRIPTION: &str = "swarmr on this host";

/// Creates the context for `socket`, and explains how to use it unless `is_quiet`. A failure is only a
/// warning, because the node is in its cluster by now.
pub(crate) fn create(context: &Context, socket: &Path, is_quiet: bool) {
    let host = host(socket);
    let stores = stores();
    let mut is_usable = !stores.is_empty();
    for store in &stores {
        if let Err(error) = store.as_owner(|| store.create(&host)) {
            is_usable = false;
            context.say(&format!(
                "Warning: cannot create the Docker context \"{NAME}\" in {}: {error}",
                store.directory.display()
            ));
        }
    }
    if is_quiet {
        return;
    }
    context.say(&match is_usable {
        true => safe_format!(
            "\nTo use the docker command with this cluster, add \"--context {}\", or make that the default:\n\n    \
             docker context use {}",
            NAME,
            NAME
        ),
        false => safe_format!(
            "\nTo use the docker command with this cluster:\n\n    export DOCKER_HOST={}",
            host
        ),
    });
    if let Some(user) = stores.iter().find_map(|store| store.owner.as_ref()) {
        context.say(&safe_format!(
            "\nWithout sudo, {} must be in the group swarmr, which is equivalent to root access.",
            user.name
        ));
    }
}

/// Removes the contexts that [`create`] made for `socket`, and returns a line for each.
pub(crate) fn remove(socket: &Path) -> Result<String, Failure> {
    let host = host(socket);
    let mut lines = Vec::new();
    for store in stores() {
        let what = format!(
            "the Docker context \"{NAME}\" from {}",
            store.directory.display()
        );
        match store.as_owner(|| store.remove(&host)) {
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

/// One user's configuration directory of Docker's client.
#[derive(Debug)]
struct Store {
    directory: PathBuf,
    /// The user who ran sudo, if the directory is theirs.
    owner: Option<User>,
}

/// Returns the Docker configuration directories to write to. Under sudo these are root's and the
/// calling user's, so that both `docker` and `sudo docker` find the context.
fn stores() -> Vec<Store> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
    let invoker = env::var("SUDO_UID").ok().and_then(|uid| uid.parse().ok());
    let invoker = invoker
        .map(Uid::from_raw)
        .filter(|uid| geteuid().is_root() && !uid.is_root())
        .and_then(|uid| User::from_uid(uid).ok().flatten());
    let mut directories: Vec<PathBuf> = match variable("DOCKER_CONFIG") {
        Some(directory) => vec![directory.into()],
        None => {
            let homes = variable("HOME").map(PathBuf::from).into_iter();
            let theirs = invoker.as_ref().map(|user| user.dir.clone());
            let homes = homes.chain(theirs.filter(|home| home.is_dir()));
            homes.map(|home| home.join(".docker")).collect()
        }
    };
    directories.dedup();
    let stores = directories.into_iter().map(|directory| {
        let owner = invoker.clone().filter(|user| controls(user, &directory));
        Store { directory, owner }
    });
    stores.collect()
}

/// Whether `user` owns `path` or a directory above it.
fn controls(user: &User, path: &Path) -> bool {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut ancestors = path.ancestors();
    ancestors.any(|it| fs::symlink_metadata(it).is_ok_and(|it| it.uid() == user.uid.as_raw()))
}

impl Store {
    /// Runs `work` with the owner's file access, so that new files are theirs and their symbolic
    /// links cannot redirect a write by root. The IDs belong to the calling thread alone.
    fn as_owner<T>(&self, work: impl FnOnce() -> T) -> T {
        let Some(owner) = &self.owner else {
            return work();
        };
        let (gid, uid) = (setfsgid(owner.gid), setfsuid(owner.uid));
        let result = work();
        setfsuid(uid);
        setfsgid(gid);
        result
    }

    fn metadata_directory(&self) -> PathBuf {
        self.directory.join("contexts/meta").join(context_id(NAME))
    }

    fn create(&self, host: &str) -> io::Result<()> {
        let directory = self.metadata_directory();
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
        fs::write(file, metadata(host).to_string())
    }

    /// Returns false if there is no context of ours.
    fn remove(&self, host: &str) -> io::Result<bool> {
        let directory = self.metadata_directory();
        let is_ours = |found: Value| {
            found["Metadata"]["Description"] == DESCRIPTION
                && found["Endpoints"]["docker"]["Host"] == host
        };
        let found = read_json(&directory.join("meta.json"));
        if !found.ok().flatten().is_some_and(is_ours) {
            return Ok(false);
        }
        // Docker's client refuses to run if its current context is missing.
        let file = self.directory.join("config.json");
        if let Ok(Some(Value::Object(mut config))) = read_json(&file)
            && config.remove("currentContext").is_some_and(|it| it == NAME)
        {
            fs::write(file, serde_json::to_vec_pretty(&config)?)?;
        }
        fs::remove_dir_all(directory)?;
        Ok(true)
    }
}

fn metadata(host: &str) -> Value {
    json!({
        "Name": NAME,
        "Metadata": {"Description": DESCRIPTION},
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
