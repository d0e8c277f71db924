//! Starts the proxies. The peers keep connections to the backend open and send forwarding headers,
//! as swarmr does. None logs requests, checks for updates or orders certificates.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::json;
use testhosts::{Host, IMAGE_WEB_1, Process, eventually, unpack_package};

const NAME: &str = "web.test";

#[derive(Debug, Clone, Copy)]
pub(crate) enum Proxy {
    Swarmr,
    Traefik,
    Caddy,
    Nginx,
}

impl Proxy {
    pub(crate) const ALL: [Self; 4] = [Self::Swarmr, Self::Traefik, Self::Caddy, Self::Nginx];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Swarmr => "swarmr",
            Self::Traefik => "traefik",
            Self::Caddy => "caddy",
            Self::Nginx => "nginx",
        }
    }

    const fn port(self, tls: bool) -> u16 {
        1000 * self as u16 + if tls { 443 } else { 80 }
    }

    pub(crate) fn url(self, tls: bool) -> String {
        let scheme = if tls { "https" } else { "http" };
        format!("{scheme}://{NAME}:{}", self.port(tls))
    }

    pub(crate) fn process(self, host: &Host) -> Result<Process> {
        let args: &[&str] = match self {
            Self::Swarmr => &["swarmr", "proxy"],
            Self::Traefik => &["traefik"],
            Self::Caddy => &["caddy"],
            // The container's nginx has changed its command line.
            Self::Nginx => &["nginx", "-e"],
        };
        let found = host.processes_named(args).pop();
        found.with_context(|| format!("{} does not run", self.name()))
    }

    pub(crate) fn resident_mb(self, host: &Host) -> Result<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process(host)?.pid))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|it| it.split_whitespace().next()?.parse::<f64>().ok());
        Ok(kib.context("no VmRSS")? * 1024.0 / 1e6)
    }
}

/// Starts a task and all proxies, and waits until each has answered a request.
pub(crate) fn start_all(host: &Host, traefik: &Path) -> Result<()> {
    let folder = host.folder().display().to_string();
    host.start_daemon(&[])?;
    host.sh(&format!(
        "set -e; cd {folder}
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 \
             -subj /CN={NAME} -addext subjectAltName=DNS:{NAME} -addext basicConstraints=CA:FALSE \
             -keyout key.pem -out cert.pem
         swarmr init --advertise-addr {}
         cat cert.pem key.pem | swarmr secret create tls -
         swarmr service create --quiet --no-resolve-image --name web \
             --route {NAME}=80,tls=secret:tls,redirect=false {IMAGE_WEB_1}",
        host.address()
    ))?
    .ok()?;
    let tasks = host.swarmr_api()?.get("/tasks")?;
    let address = tasks[0]["NetworksAttachments"][0]["Addresses"][0].as_str();
    let address = address.and_then(|it| it.split('/').next());
    let backend = format!("{}:80", address.context("the task has no address")?);

    let launch = |name, command: String| {
        let args: Vec<_> = command.split(' ').map(str::to_owned).collect();
        host.launch(name, &args)
    };
    let write = |name, content| fs::write(host.folder().join(name), content);
    write("routes.yml", traefik_routes(&folder, &backend))?;
    let plain = Proxy::Traefik.port(false);
    let secure = Proxy::Traefik.port(true);
    let options = format!(
        "--global.checknewversion=false --global.sendanonymoususage=false \
         --providers.file.filename={folder}/routes.yml \
         --entrypoints.plain.address=:{plain} --entrypoints.secure.address=:{secure}"
    );
    launch("traefik", format!("{} {options}", traefik.display()))?;
    write("Caddyfile", caddyfile(&folder, &backend))?;
    let caddy = unpack_package("caddy")?.join("usr/bin/caddy");
    let options = format!("run --config {folder}/Caddyfile");
    launch("caddy", format!("{} {options}", caddy.display()))?;
    write("nginx.conf", nginx_conf(&folder, &backend))?;
    let nginx = unpack_package("nginx")?.join("usr/sbin/nginx");
    let options = format!("-e stderr -c {folder}/nginx.conf");
    launch("nginx", format!("{} {options}", nginx.display()))?;

    for url in Proxy::ALL
        .iter()
        .flat_map(|it| [it.url(false), it.url(true)])
    {
        let curl = format!("curl -sSfk --max-time 5 --connect-to ::127.0.0.1: {url}");
        eventually(&url, Duration::from_secs(30), || host.sh(&curl)?.ok())?;
    }
    Ok(())
}

/// Returns JSON, which is also YAML.
fn traefik_routes(folder: &str, backend: &str) -> String {
    let rule = format!("Host(`{NAME}`)");
    let certificate = format!("{folder}/cert.pem");
    let key = format!("{folder}/key.pem");
    let routes = json!({
        "http": {
            "routers": {
                "plain": {"rule": rule, "service": "web", "entryPoints": ["plain"]},
                "secure": {"rule": rule, "service": "web", "entryPoints": ["secure"], "tls": {}},
            },
            "services": {"web": {"loadBalancer": {"servers": [{"url": format!("http://{backend}")}]}}},
        },
        "tls": {"certificates": [{"certFile": certificate, "keyFile": key}]},
    });
    routes.to_string()
}

fn caddyfile(folder: &str, backend: &str) -> String {
    let plain = Proxy::Caddy.url(false);
    let secure = Proxy::Caddy.url(true);
    format!(
        "{{
    admin off
    auto_https off
    ocsp_stapling off
}}
{plain} {{
    reverse_proxy {backend}
}}
{secure} {{
    tls {folder}/cert.pem {folder}/key.pem
    reverse_proxy {backend}
}}
"
    )
}

fn nginx_conf(folder: &str, backend: &str) -> String {
    let plain = Proxy::Nginx.port(false);
    let secure = Proxy::Nginx.port(true);
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = temporary.map(|kind| format!("{kind}_temp_path /run/nginx-{kind};"));
    let temporary = temporary.join(" ");
    format!(
        "daemon off;
master_process off;
pid /run/nginx.pid;
error_log stderr;
events {{}}
http {{
    access_log off;
    {temporary}
    keepalive_requests 100000000;
    upstream web {{ server {backend}; keepalive 64; }}
    server {{
        listen {plain};
        listen {secure} ssl;
        ssl_protocols TLSv1.2 TLSv1.3;
        ssl_certificate {folder}/cert.pem;
        ssl_certificate_key {folder}/key.pem;
        location / {{
            proxy_pass http://web;
            proxy_http_version 1.1;
            proxy_set_header Connection '';
            proxy_set_header Host $host;
            proxy_set_header X-Forwarded-For $remote_addr;
            proxy_set_header X-Forwarded-Proto $scheme;
        }}
    }}
}}
"
    )
}
