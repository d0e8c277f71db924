//! Faults of links, bridges and single containers, and the promise that every node serves afterwards.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, IMAGE_POSTGRES, eventually};

use super::cluster::{Cluster, Fault, HOSTS};
use super::engine::Engine;
use super::model::Violation;
use super::release::backend_images;
use super::run::Run;
use crate::cluster::helpers::{WAIT_LIMIT, list, text};

const SERVICE: &str = "front";
const ROUTE: &str = "front.test";
const PORT: u16 = 8080;
/// The MTU of a narrow link, as on a mesh VPN.
pub(super) const NARROW_MTU: u16 = 1280;
/// A page needs several full-size packets.
const PAGE_BYTES: usize = 20_000;
/// With two backends, this many requests meet both, except once in 128 times.
const REQUESTS: usize = 8;
/// For this long, `status` may be healthy although a node fails to serve.
const DETECTION_TIME: Duration = Duration::from_secs(25);
/// Long enough for all nodes to declare each other dead.
const OUTAGE: Duration = Duration::from_secs(8);

impl Run {
    /// Creates a service with a route and a published port. One node has no task of it.
    pub(super) fn serve(&mut self) -> Result<()> {
        if self.has_front {
            return Ok(());
        }
        self.settle()?;
        let image = match self.cluster.engine {
            Engine::Fake => "front:1",
            Engine::Docker => IMAGE_POSTGRES,
        };
        let create = format!(
            "swarmr service create -q --no-resolve-image --name {SERVICE} --replicas 2 --stop-grace-period 0s \
             --restart-delay 200ms --update-monitor 100ms -p {PORT}:80 --route {ROUTE}=80,tls=off {image} \
             sh -c 'mkdir -p /www; yes | head -c {PAGE_BYTES} >/www/index.html; exec httpd -f -p 80 -h /www'"
        );
        let output = self.command_within(0, &create, 2 * WAIT_LIMIT)?;
        output.ok().context(Violation::Refused)?;
        self.has_front = true;
        self.check_serving()
    }

    /// Cuts the links from `host` to the next one, and back unless `is_one_way`.
    pub(super) fn cut(&mut self, host: usize, is_one_way: bool) -> Result<()> {
        let next = (host + 1) % HOSTS;
        self.inject(Fault::Cut { to: next }, host)?;
        if is_one_way {
            return Ok(());
        }
        self.inject(Fault::Cut { to: host }, next)
    }

    /// Takes all links down, as a restart of the switch does.
    pub(super) fn cut_all(&mut self) -> Result<()> {
        (0..HOSTS).try_for_each(|host| self.inject(Fault::Partitioned, host))?;
        std::thread::sleep(OUTAGE);
        Ok(())
    }

    /// Does something to a host's container of the service that the test never undoes. `script` gets
    /// the container's `$id`.
    pub(super) fn disrupt(&mut self, host: usize, script: &str) -> Result<()> {
        if self.cluster.engine == Engine::Fake || !self.has_engine(host) {
            return Ok(());
        }
        let host = &self.cluster.hosts[host];
        for id in host.service_containers(SERVICE)? {
            // This fails if the container has just stopped, or is paused already.
            let output = host.sh(&format!(
                "export DOCKER_HOST=unix:///run/docker.sock; id={id}; {script}"
            ))?;
            self.has_succeeded |= output.succeeded();
            self.is_undisturbed = false;
        }
        Ok(())
    }

    /// Runs a subcommand of `ip` on a host's bridge of the routing mesh. The test never undoes it.
    pub(super) fn damage_bridge(&mut self, host: usize, words: &str) -> Result<()> {
        if self.cluster.engine == Engine::Fake || !self.has_front || !self.has_engine(host) {
            return Ok(());
        }
        let name = r#"{{index .Options "com.docker.network.bridge.name"}}"#;
        let script = format!(
            "export DOCKER_HOST=unix:///run/docker.sock; \
             bridge=$(docker network ls -q -f name=swarmr-ingress | xargs -r docker network inspect -f '{name}') && \
             [ -n \"$bridge\" ] && ip {words} dev \"$bridge\""
        );
        self.is_undisturbed = false;
        // This fails if the bridge is still missing after an earlier step.
        self.command_within(host, &script, WAIT_LIMIT).map(drop)
    }

    /// Does what the reload of a host's firewall does, but keeps the test's own tables.
    pub(super) fn flush_firewall(&mut self, host: usize) -> Result<()> {
        if self.cluster.engine == Engine::Fake || !self.has_front || !self.has_engine(host) {
            return Ok(());
        }
        let script = "iptables -w -F && iptables -w -t nat -F && \
                      nft list tables | grep ' swarmr' | sed 's/^/delete /' | nft -f -";
        self.is_undisturbed = false;
        self.command_within(host, script, WAIT_LIMIT).map(drop)
    }

    /// Waits until every node serves the route and the port. Meanwhile, the status must not be healthy.
    pub(super) fn check_serving(&mut self) -> Result<()> {
        if !self.has_front {
            return Ok(());
        }
        let mut healthy_since = None;
        let served = eventually("every node serves", 2 * WAIT_LIMIT, || {
            let Err(error) = self.cluster.check_all_nodes() else {
                return Ok(Ok(()));
            };
            let status = self.cluster.run("swarmr status", WAIT_LIMIT)?.stdout;
            if !status.contains("The cluster is healthy") {
                healthy_since = None;
            } else if healthy_since.get_or_insert_with(Instant::now).elapsed() > DETECTION_TIME {
                return Ok(Err(error.context(Violation::FalseHealth)));
            }
            Err(error)
        });
        served.context(Violation::Outage)?
    }

    /// Checks that the present faults either leave every node serving, or make the status unhealthy.
    pub(super) fn check_outage_is_reported(&self) -> Result<()> {
        if !self.has_front {
            return Ok(());
        }
        let is_honest = eventually("the status is right", DETECTION_TIME, || {
            let status = self.cluster.run("swarmr status", WAIT_LIMIT / 6)?.stdout;
            if status.contains("The cluster is healthy") {
                self.cluster.check_all_nodes()?;
            }
            Ok(())
        });
        is_honest.context(Violation::FalseHealth)
    }
}

impl Cluster {
    /// The fake engine's nodes have no data path, so there the route only needs its backends.
    fn check_all_nodes(&self) -> Result<()> {
        if self.engine == Engine::Fake {
            return backend_images(self, ROUTE).map(drop);
        }
        // The routes of the other stacks have no backend after a failed first deployment.
        let mut routes = vec![ROUTE.to_owned()];
        for route in list(&self.hosts[0].swarmr_api()?, "/swarmr/v1/routes")? {
            let name = text(&route, "/Host");
            if name != ROUTE && backend_images(self, &name).is_ok() {
                routes.push(name);
            }
        }
        let check = |host: &Host| -> Result<()> {
            let port = SocketAddr::from((host.address(), PORT));
            for _ in 0..REQUESTS {
                let reply = self.hosts.client().get(port, "/", Duration::from_secs(2));
                let length = reply.context("the published port")?.body.len();
                ensure!(
                    length == PAGE_BYTES,
                    "the published port sent {length} bytes"
                );
            }
            for route in &routes {
                let urls = "http://127.0.0.1/ ".repeat(REQUESTS);
                let request = format!(
                    "curl -fsS --fail-early --noproxy '*' -m 2 -H 'Host: {route}' {urls} >/dev/null"
                );
                host.sh(&request)?.ok()?;
            }
            Ok(())
        };
        self.hosts
            .each(|host| check(host).with_context(|| format!("{} does not serve", host.name())))
            .map(drop)
    }
}
