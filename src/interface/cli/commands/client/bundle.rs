//! A remote client's credentials: the PEM files that `docker` and `swarmr` read from a directory,
//! an archive of them for `docker context import`, a kubeconfig, and a file with swarmr's variable.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use serde_json::json;
use swarmr_api_types::client::ClientCreated;
use swarmr_spec::shell::quote;
use tar::{Builder, Header};

use super::kubeconfig::Kubeconfig;
use crate::connect::credentials::Credentials;
use crate::output::failure::Failure;
use crate::output::{SafeText, safe_format};

const CONTEXT: &str = "client.dockercontext";
const VARIABLES: &str = "swarmr.env";
const KUBECONFIG: &str = "kubeconfig";

/// An existing, empty directory that receives a client's files.
pub(super) struct Bundle {
    dir: PathBuf,
}

impl Bundle {
    pub(super) fn prepare(dir: PathBuf) -> Result<Self, Failure> {
        let failed = |error: io::Error| cannot_write(&dir, &error);
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&dir)
            .map_err(failed)?;
        if fs::read_dir(&dir).map_err(failed)?.next().is_some() {
            return Err(Failure::usage(format!("{} is not empty", dir.display()))
                .next("Choose another directory with --output."));
        }
        Ok(Self { dir })
    }

    /// `address` is that of the Docker API, if it is on.
    pub(super) fn write(
        &self,
        client: &ClientCreated,
        address: Option<&str>,
        kubeconfig: &Kubeconfig,
    ) -> Result<(), Failure> {
        let parts = [
            ("ca.pem", client.ca.as_bytes()),
            ("cert.pem", client.certificate.as_bytes()),
            ("key.pem", client.key.as_bytes()),
        ];
        let context = address
            .map(|address| context(&client.client.name, address, &parts))
            .transpose()
            .map_err(|error| cannot_write(&self.dir, &error))?;
        let kubeconfig = kubeconfig.to_yaml();
        let variables = address.map(|address| Credentials::new(address, client).to_line());
        let files = parts
            .into_iter()
            .chain(variables.as_ref().map(|line| (VARIABLES, line.as_bytes())))
            .chain([(KUBECONFIG, kubeconfig.as_bytes())]);
        for (name, bytes) in files.chain(context.as_deref().map(|bytes| (CONTEXT, bytes))) {
            let path = self.dir.join(name);
            let written = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&path)
                .and_then(|mut file| file.write_all(bytes));
            written.map_err(|error| cannot_write(&path, &error))?;
        }
        Ok(())
    }

    fn absolute(&self) -> PathBuf {
        std::path::absolute(&self.dir).unwrap_or_else(|_| self.dir.clone())
    }

    pub(super) fn kubectl_instructions(&self) -> SafeText {
        let file = self.absolute().join(KUBECONFIG);
        safe_format!("export KUBECONFIG={}\n", quote(&file.to_string_lossy()))
    }

    pub(super) fn docker_instructions(&self, name: &str, address: &str) -> SafeText {
        let dir = self.absolute();
        let host = quote(&format!("tcp://{address}"));
        safe_format!(
            "docker context import {} {}\n\
             docker --context {} service ls\n\n\
             or, without a context:\n\n\
             export SWARMR_HOST={}\n\
             export DOCKER_HOST={}\n\
             export DOCKER_TLS_VERIFY=1\n\
             export DOCKER_CERT_PATH={}\n",
            name,
            quote(&dir.join(CONTEXT).to_string_lossy()),
            name,
            host,
            host,
            quote(&dir.to_string_lossy())
        )
    }
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    Failure::error(format!("cannot write {}: {error}", path.display()))
}

/// Builds an archive in the format of `docker context export`.
fn context(name: &str, address: &str, files: &[(&str, &[u8])]) -> io::Result<Vec<u8>> {
    let meta = json!({
        "Name": name,
        "Metadata": {"Description": "swarmr"},
        "Endpoints": {"docker": {"Host": format!("tcp://{address}"), "SkipTLSVerify": false}}
    });
    let mut tar = Builder::new(Vec::new());
    let mut add = |name: &str, bytes: &[u8]| {
        let mut header = Header::new_gnu();
        header.set_mode(0o600);
        header.set_size(bytes.len() as u64);
        tar.append_data(&mut header, name, bytes)
    };
    add("meta.json", meta.to_string().as_bytes())?;
    for (file, bytes) in files {
        add(&format!("tls/docker/{file}"), bytes)?;
    }
    tar.into_inner()
}
