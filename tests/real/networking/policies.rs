//! Network policies: a matrix of sources by paths, on one node and across nodes.

use std::net::Ipv6Addr;

use anyhow::{Result, ensure};
use testhosts::Host;

use super::cluster::{Cluster, refused, service_create, swarmr};
use super::container::{Container, Netns};
use super::echo::{self, PORT, Protocol, Server};
use super::matrix::{Destination, Matrix};
use super::selectors::run;
use super::{Check, until};

pub(super) const CHECKS: &[Check] = &[("ingress rules", ingress)];
pub(super) const EXTENDED_CHECKS: &[Check] = &[
    ("egress rules", egress),
    ("routes are subject to policies", routes),
];

/// A port that no rule allows.
const OTHER_PORT: u16 = PORT + 1;

/// Waits until `source` cannot connect to an address that it could reach before.
fn wait_until_blocked(source: &impl Netns, to: (std::net::IpAddr, u16)) -> Result<()> {
    until(&format!("{to:?} is closed"), || {
        let reached =
            source.enter(|| Ok(echo::exchange(Protocol::Tcp, to.into(), "probe").is_ok()));
        ensure!(!reached?, "it is open");
        Ok(())
    })
}

fn ingress(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    let worker = cluster.worker();
    let outside = cluster.hosts.client();
    cluster.overlay("mesh", "--ipv6")?;
    run(cluster, "namespace create shop")?;
    run(cluster, "namespace create ops --label role=monitoring")?;
    run(cluster, "namespace create lab")?;
    let global_flags = "--network mesh --mode global";
    // The stranger has the right label in the wrong namespace.
    for (name, tier) in [
        ("shop_web", "web"),
        ("shop_batch", "batch"),
        ("lab_web", "web"),
        ("ops_agent", "agent"),
    ] {
        cluster.service(name, &format!("{global_flags} --label tier={tier}"))?;
    }
    let ports = format!("-p 9100:{PORT} -p 9100:{PORT}/udp");
    cluster.service_on(
        worker,
        "shop_db",
        &format!("--network mesh --label tier=db {ports}"),
    )?;
    let db = Container::task(worker, "shop_db")?;
    let server = db.listen(PORT)?;
    let other_server = db.listen(OTHER_PORT)?;
    run(
        cluster,
        "selector create shop_store --selector tier=db --network mesh --port 80:7000,name=t --port 80:7000/udp,name=u",
    )?;
    let web = cluster.tasks("shop_web")?;
    let batch = cluster.tasks("shop_batch")?;
    let other_namespace = cluster.tasks("lab_web")?;
    let agent = cluster.tasks("ops_agent")?;

    let address = web[0].lookup("tasks.shop_db")?;
    let paths = [
        Destination::echo("the task", address, PORT, &server),
        Destination::echo("the task", web[0].lookup6("tasks.shop_db")?, PORT, &server),
        Destination::echo("the VIP", web[0].lookup("shop_db")?, PORT, &server),
        Destination::echo("the VIP", web[0].lookup6("shop_db")?, PORT, &server),
        Destination::echo(
            "the selector service",
            web[0].lookup("shop_store")?,
            80,
            &server,
        ),
    ];
    let other_port = [Destination::echo(
        "another port",
        address,
        OTHER_PORT,
        &other_server,
    )];
    let published = [manager, worker]
        .map(|host| Destination::echo("the published port", host.address(), 9100, &server));

    let mut matrix = Matrix::default();
    for (name, task) in [
        ("a stranger", &other_namespace[0]),
        ("a local stranger", &other_namespace[1]),
    ] {
        matrix.open(&format!("at first, {name}"), task, &paths);
    }
    matrix.open("at first, outside", outside, &published);
    matrix.verify()?;

    run(
        cluster,
        &format!(
            "network policy create shop_db --selector tier=db \
             --ingress 'tasks=tier=web;port={PORT};port={PORT}/udp' --ingress namespaces=role=monitoring"
        ),
    )?;
    wait_until_blocked(&other_namespace[0], (address, PORT))?;
    let restricted = |round: &str| {
        let mut matrix = Matrix::default();
        for node in 0..2 {
            let name = |source: &str| format!("{round}: {source} on node {node}");
            matrix.open(&name("web"), &web[node], &paths);
            matrix.closed(&name("web"), &web[node], &other_port);
            matrix.open(&name("monitoring"), &agent[node], &paths);
            matrix.open(&name("monitoring"), &agent[node], &other_port);
            for (source, task) in [
                ("batch", &batch[node]),
                ("a stranger", &other_namespace[node]),
            ] {
                matrix.closed(&name(source), task, &paths);
                matrix.closed(&name(source), task, &published);
            }
        }
        matrix.open(&format!("{round}: itself"), &db, &paths[..2]);
        matrix
    };
    let mut matrix = restricted("restricted");
    matrix.closed("outside", outside, &published);
    matrix.verify()?;

    // A second policy adds the outside machine's address, which published ports preserve.
    let echo = Server::start(manager, Ipv6Addr::UNSPECIFIED, 9199)?;
    let client = outside.wait_for_reachable(manager.address(), 9199)?;
    drop(echo);
    run(
        cluster,
        &format!("network policy create shop_office --selector tier=db --ingress cidr={client}/32"),
    )?;
    outside.wait_for_reachable(manager.address(), 9100)?;
    worker.kill_daemon()?;
    let mut matrix = restricted("without a daemon");
    matrix.open("the office", outside, &published);
    let result = matrix.verify();
    worker.start_daemon(&[])?;
    result?;
    cluster.nodes_ready()?;

    // A change of labels changes who is admitted.
    cluster.docker("service update -d --label-add tier=web shop_batch")?;
    batch[0].wait_for_reachable(address, PORT)?;
    run(cluster, "network policy rm shop_db shop_office")?;
    other_namespace[0].wait_for_reachable(address, OTHER_PORT)?;
    run(cluster, "selector rm shop_store")
}

fn egress(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    let outside = cluster.hosts.client();
    cluster.overlay("jail", "--ipv6")?;
    run(cluster, "namespace create cell")?;
    let _probe = Server::start(manager, Ipv6Addr::UNSPECIFIED, 9199)?;
    let internet = outside.wait_for_reachable(manager.address(), 9199)?;
    // The policy comes first, so the tasks are never unrestricted.
    run(
        cluster,
        &format!(
            "network policy create cell_out --selector role=inmate --egress tasks=role=allowed \
             --egress 'cidr={internet}/32;port={PORT};port={PORT}/udp'"
        ),
    )?;
    let on_bridge = swarmr(
        manager,
        &service_create("cell_loose", "--label role=inmate"),
    )?;
    refused(&on_bridge, &["cell_out"])?;
    for role in ["inmate", "allowed", "forbidden"] {
        cluster.service(
            &format!("cell_{role}"),
            &format!("--network jail --mode global --label role={role}"),
        )?;
    }
    let restricted = cluster.tasks("cell_inmate")?;
    let allowed = cluster.tasks("cell_allowed")?;
    let forbidden = cluster.tasks("cell_forbidden")?;
    let subnet = cluster.subnet("jail")?;
    let any = Ipv6Addr::UNSPECIFIED;
    let listen = |tasks: &[Container; 2]| {
        Ok::<_, anyhow::Error>([tasks[0].listen(PORT)?, tasks[1].listen(PORT)?])
    };
    let allowed_servers = listen(&allowed)?;
    let forbidden_servers = listen(&forbidden)?;
    let outside_servers = [
        Server::start(outside, any, PORT)?,
        Server::start(outside, any, OTHER_PORT)?,
    ];
    let host_server = Server::start(manager, any, PORT)?;

    let mut open = vec![
        Destination::echo(
            "the allowed VIP",
            restricted[0].lookup("allowed")?,
            PORT,
            &allowed_servers[0],
        ),
        Destination::echo("the allowed range", internet, PORT, &outside_servers[0]),
    ];
    let mut closed = vec![
        Destination::echo(
            "the forbidden VIP",
            restricted[1].lookup("forbidden")?,
            PORT,
            &forbidden_servers[0],
        ),
        Destination::echo(
            "the forbidden VIP",
            restricted[1].lookup6("forbidden")?,
            PORT,
            &forbidden_servers[0],
        ),
        Destination::echo(
            "another port of the range",
            internet,
            OTHER_PORT,
            &outside_servers[1],
        ),
        Destination::echo("a node", manager.address(), PORT, &host_server),
    ];
    for node in 0..2 {
        open.push(Destination::echo(
            "an allowed task",
            allowed[node].address_in(subnet)?,
            PORT,
            &allowed_servers[node],
        ));
        closed.push(Destination::echo(
            "a forbidden task",
            forbidden[node].address_in(subnet)?,
            PORT,
            &forbidden_servers[node],
        ));
    }
    let restricted_server = restricted[0].listen(PORT)?;
    let restricted_task = [Destination::echo(
        "a restricted task",
        restricted[0].address_in(subnet)?,
        PORT,
        &restricted_server,
    )];
    let mut matrix = Matrix::default();
    for node in 0..2 {
        matrix.open(
            &format!("a restricted task on node {node}"),
            &restricted[node],
            &open,
        );
        matrix.closed(
            &format!("a restricted task on node {node}"),
            &restricted[node],
            &closed,
        );
        matrix.open(
            &format!("another task on node {node}"),
            &allowed[node],
            &closed,
        );
        // Replies are not egress.
        matrix.open(
            &format!("a forbidden task on node {node}"),
            &forbidden[node],
            &restricted_task,
        );
    }
    matrix.verify()?;
    run(cluster, "network doctor --dry-run")?;
    run(cluster, "network policy rm cell_out")
}

fn routes(cluster: &Cluster) -> Result<()> {
    cluster.overlay("site", "")?;
    let worker = cluster.constraint(cluster.worker());
    run(
        cluster,
        &format!(
            "service create --name site --network site {worker} --label app=site --route site.test=80 web:1"
        ),
    )?;
    let responds = |node: &Host| -> Result<bool> {
        let script = format!("curl -sfm 3 -H 'Host: site.test' {}", node.address());
        Ok(cluster.hosts.client().sh(&script)?.succeeded())
    };
    let all_nodes = |expected: bool| {
        cluster.hosts.iter().try_for_each(|node| {
            until(
                &format!("the route on {} answers: {expected}", node.name()),
                || {
                    ensure!(responds(node)? == expected, "it is the other way round");
                    Ok(())
                },
            )
        })
    };
    // Connections are checked when they open, so the proxies must not have pooled any yet.
    run(
        cluster,
        "network policy create site --selector app=site --deny-ingress",
    )?;
    cluster.docker("service update --force --update-monitor 1s site")?;
    all_nodes(false)?;
    run(
        cluster,
        "network policy update site --ingress 'nodes;port=80'",
    )?;
    all_nodes(true)?;
    run(cluster, "network policy rm site")
}
