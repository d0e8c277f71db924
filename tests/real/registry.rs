//! A registry of one repository on a test host, which requires a login.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{Host, Output};

/// `ann:correct-horse`
pub(super) const LOGIN: &str = "YW5uOmNvcnJlY3QtaG9yc2U=";
const MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
const LAYER: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";
const INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
const CONFIG: &str = "application/vnd.docker.container.image.v1+json";

/// The content type and content for each path.
type Pages = BTreeMap<String, (&'static str, Vec<u8>)>;

/// The repository `private`, served for as long as the test runs.
pub(super) struct Registry {
    pub(super) port: u16,
    pages: Arc<Mutex<Pages>>,
    delay: Arc<Mutex<Duration>>,
}

impl Registry {
    pub(super) fn start(host: &Host, address: Ipv4Addr) -> Result<Self> {
        let listener = host.inside(|| Ok(TcpListener::bind((address, 0))?))?;
        let registry = Self {
            port: listener.local_addr()?.port(),
            pages: Arc::default(),
            delay: Arc::default(),
        };
        let pages = registry.pages.clone();
        let delay = registry.delay.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let pages = pages.clone();
                let delay = *delay.lock().unwrap();
                // Errors from clients that disconnect are ignored.
                thread::spawn(move || drop(serve_request(&client, &pages, delay)));
            }
        });
        Ok(registry)
    }

    /// Publishes an image of a tar file of `docker save` as `private:1`, for amd64 and arm64. Its label
    /// `build` is `ARCHITECTURE-VERSION`. Returns the digest.
    pub(super) fn publish(&self, archive: &Path, image: &str, version: u32) -> Result<String> {
        self.publish_padded(archive, image, version, 0)
    }

    /// Like [`Self::publish`], with a layer of `padding` bytes that no other version has.
    pub(super) fn publish_padded(
        &self,
        archive: &Path,
        image: &str,
        version: u32,
        padding: u64,
    ) -> Result<String> {
        let (pages, digest) = pages(archive, image, version, padding)?;
        self.pages.lock().unwrap().extend(pages);
        Ok(digest)
    }

    pub(super) fn delay_blobs(&self, delay: Duration) {
        *self.delay.lock().unwrap() = delay;
    }

    /// Answers every request with an error, until the next `publish`.
    pub(super) fn fail(&self) {
        self.pages.lock().unwrap().clear();
    }
}

fn pages(archive: &Path, image: &str, version: u32, padding: u64) -> Result<(Pages, String)> {
    let file = |path: &str| -> Result<Vec<u8>> {
        let path = format!("./{path}");
        let mut tar = Command::new("tar");
        let got = tar.arg("-xOf").arg(archive).arg(&path).output()?;
        ensure!(
            got.status.success(),
            "{path}: {}",
            String::from_utf8_lossy(&got.stderr)
        );
        Ok(got.stdout)
    };
    let images: Vec<Value> = serde_json::from_slice(&file("manifest.json")?)?;
    let image = images.iter().find(|it| it["RepoTags"][0] == image);
    let image = image.context("the archive lacks the image")?;
    let mut pages = Pages::new();
    let mut add = |folder: &str, kind: &'static str, content: Vec<u8>| -> Result<Value> {
        let digest = digest(&content)?;
        let described = json!({"mediaType": kind, "size": content.len(), "digest": digest});
        pages.insert(format!("/v2/private/{folder}/{digest}"), (kind, content));
        Ok(described)
    };
    let content = |path: &Value| file(path.as_str().context("a path")?);
    let layers = image["Layers"].as_array().context("layers")?.iter();
    let mut layers: Vec<Value> = layers
        .map(|path| add("blobs", LAYER, content(path)?))
        .collect::<Result<_>>()?;
    let mut config: Value = serde_json::from_slice(&content(&image["Config"])?)?;
    if padding > 0 {
        let directory = tempfile::tempdir()?;
        let script = format!(
            "head -c {padding} /dev/zero >padding-{version} && tar -cf layer padding-{version} && \
             sha256sum layer && gzip -1 layer"
        );
        let sum = Output::of(
            Command::new("sh")
                .args(["-c", &script])
                .current_dir(&directory),
        )?
        .ok()?;
        layers.push(add(
            "blobs",
            LAYER,
            std::fs::read(directory.path().join("layer.gz"))?,
        )?);
        let ids = config["rootfs"]["diff_ids"]
            .as_array_mut()
            .context("diff_ids")?;
        ids.push(json!(format!("sha256:{}", &sum[..64])));
    }
    let mut manifests = Vec::new();
    for architecture in ["amd64", "arm64"] {
        config["architecture"] = json!(architecture);
        config["config"]["Labels"] = json!({"build": format!("{architecture}-{version}")});
        let config = add("blobs", CONFIG, config.to_string().into_bytes())?;
        let manifest =
            json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers});
        let mut listed = add("manifests", MANIFEST, manifest.to_string().into_bytes())?;
        listed["platform"] = json!({"architecture": architecture, "os": "linux"});
        manifests.push(listed);
    }
    let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests});
    let index = index.to_string().into_bytes();
    let id = digest(&index)?;
    add("manifests", INDEX, index.clone())?;
    pages.insert("/v2/private/manifests/1".to_owned(), (INDEX, index));
    pages.insert("/v2/".to_owned(), ("application/json", b"{}".to_vec()));
    Ok((pages, id))
}

fn digest(content: &[u8]) -> Result<String> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(content)?;
    let sum = Command::new("sha256sum").arg(file.path()).output()?;
    let sum = String::from_utf8(sum.stdout)?;
    Ok(format!(
        "sha256:{}",
        sum.split(' ').next().unwrap_or_default()
    ))
}

fn serve_request(client: &TcpStream, pages: &Mutex<Pages>, delay: Duration) -> Result<()> {
    let mut reader = BufReader::new(client);
    // Engines try TLS first, and fall back to HTTP when the answer is not TLS.
    if reader.fill_buf()?.first() == Some(&0x16) {
        let mut client = client;
        return Ok(client.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")?);
    }
    let mut lines = reader.lines();
    let request = lines.next().context("no request")??;
    let mut login = None;
    for line in lines {
        let line = line?;
        if line.is_empty() {
            break;
        }
        let (name, value) = line.split_once(": ").unwrap_or((&line, ""));
        if name.eq_ignore_ascii_case("authorization") {
            login = value.strip_prefix("Basic ").map(str::to_owned);
        }
    }
    let mut words = request.split(' ');
    let method = words.next();
    let path = words.next().unwrap_or_default();
    if method == Some("GET") && path.contains("/blobs/") {
        thread::sleep(delay);
    }
    let pages = pages.lock().unwrap();
    let page = pages.get(path).cloned();
    let is_failing = pages.is_empty();
    drop(pages);
    let (status, kind, content) = match &page {
        _ if is_failing => ("500 Internal Server Error", "text/plain", &b""[..]),
        _ if login.as_deref() != Some(LOGIN) => ("401 Unauthorized", "text/plain", &b""[..]),
        Some((kind, content)) => ("200 OK", *kind, content.as_slice()),
        None => ("404 Not Found", "text/plain", &b""[..]),
    };
    let mut client = client;
    write!(
        client,
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\nConnection: close\r\n\
         Docker-Distribution-Api-Version: registry/2.0\r\nWWW-Authenticate: Basic realm=\"test\"\r\n\r\n",
        content.len()
    )?;
    if method != Some("HEAD") {
        client.write_all(content)?;
    }
    Ok(())
}
