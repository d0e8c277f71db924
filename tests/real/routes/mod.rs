//! HTTP routes on real hosts, seen by curl from outside the cluster.

pub(super) mod acme;
mod dns;
mod examples;
mod handover;
mod options;
mod rollouts;
mod run;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, IMAGE_WEB_1, Output, eventually};

use super::WAIT_LIMIT;

/// Runs a `swarmr` command whose arguments contain no spaces, and returns its output.
pub(super) fn swarmr(host: &Host, command: &str) -> Result<String> {
    let words: Vec<&str> = command.split_whitespace().collect();
    host.swarmr(&words)?.ok()
}

/// Creates the service `web` with further `options`, and waits for its tasks.
pub(super) fn create_web(host: &Host, options: &str) -> Result<()> {
    let create = "service create --quiet --no-resolve-image --name web";
    swarmr(host, &format!("{create} {options} {IMAGE_WEB_1}")).map(drop)
}

/// Runs curl on the client. It connects to `node` whatever the URL's host name is.
fn curl(hosts: &Hosts, node: &Host, arguments: &str) -> Result<Output> {
    let node = node.address();
    let curl = format!("curl -sS --noproxy '*' --max-time 40 --connect-to ::{node}:");
    hosts.client().sh(&format!("{curl} {arguments}"))
}

/// Returns the status code of a request.
fn status(hosts: &Hosts, node: &Host, arguments: &str) -> Result<u16> {
    let arguments = format!("-o /dev/null -w '%{{http_code}}' {arguments}");
    let code = curl(hosts, node, &arguments)?.ok()?;
    code.parse().with_context(|| format!("status {code:?}"))
}

#[test]
fn extended_a_route_that_only_fails_is_a_problem() -> Result<()> {
    let hosts = super::cluster(1)?;
    let node = &hosts[0];
    // Without a page to serve, this server answers with the status of its script.
    let server = "busybox mkdir /cgi-bin; printf '#!/bin/sh\\necho Status: 500; echo' >/cgi-bin/index.cgi; \
                  busybox chmod +x /cgi-bin/index.cgi; busybox httpd -f -h /";
    let create =
        "service create --quiet --no-resolve-image --name web --route shop.test=80,tls=off";
    let words: Vec<&str> = create
        .split(' ')
        .chain([IMAGE_TOOLS, "sh", "-c", server])
        .collect();
    node.swarmr(&words)?.ok()?;
    hosts.explain(eventually("the status names the route", WAIT_LIMIT, || {
        status(&hosts, node, "http://shop.test/")?;
        let report = node.swarmr(&["status"])?.stdout;
        ensure!(
            report.contains("of its requests with a 5xx status"),
            "{report}"
        );
        assert!(!report.contains("The cluster is healthy"), "{report}");
        Ok(())
    }))
}

/// Waits until every node answers a request successfully.
pub(super) fn wait_until_all_nodes_serve(hosts: &Hosts, arguments: &str) -> Result<()> {
    hosts.iter().try_for_each(|node| {
        eventually(&format!("{} answers", node.name()), WAIT_LIMIT, || {
            let status = status(hosts, node, arguments)?;
            ensure!(status == 200, "status {status}");
            Ok(())
        })
    })
}
