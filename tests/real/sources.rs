//! The source address that a server sees through a virtual IP and a published port, from the same
//! host and from another, over IPv4 and IPv6.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, IMAGE_WEB_1, eventually};

use super::{WAIT_LIMIT, cluster_with_one_manager, running};

/// Published ports of the service on its own network, and of the one on the ingress network.
const PORTS: [u16; 2] = [8080, 8081];
/// The port of the service that is published on one address only.
const SINGLE_ADDRESS_PORT: u16 = 8082;
/// The port of the service that receives a PROXY protocol header.
const PROXY_PROTOCOL_PORT: u16 = 8083;

#[test]
fn servers_see_the_client_address() {
    let hosts = cluster_with_one_manager(2).unwrap();
    seen(&hosts).unwrap();
}

fn seen(hosts: &Hosts) -> Result<()> {
    let docker = |words: &str| {
        let words: Vec<&str> = words.split_whitespace().collect();
        hosts[0].docker_on_swarmr(&words)?.ok()
    };
    docker("network create -d overlay --ipv6 app")?;
    let create = "service create --detach --mode global --no-resolve-image";
    let [own, mesh] = PORTS;
    docker(&format!(
        "{create} --name web --network app -p {own}:80 {IMAGE_WEB_1}"
    ))?;
    docker(&format!("{create} --name plain -p {mesh}:80 {IMAGE_WEB_1}"))?;
    docker(&format!(
        "{create} --name tools --network app {IMAGE_TOOLS} sleep 1000000"
    ))?;
    for service in ["web", "plain", "tools"] {
        running(hosts, service, 2)?;
    }
    check_via_vip(hosts)?;
    check_via_published_port(hosts)?;
    check_from_the_host(hosts)?;
    check_single_address_port(hosts)?;
    check_proxy_protocol(hosts)
}

/// Containers connect to the service by its name.
fn check_via_vip(hosts: &Hosts) -> Result<()> {
    let names = hosts_of(hosts, "web")?;
    for host in hosts.iter() {
        let tools = container(host, "tools")?;
        for (family, ours) in ["ahostsv4", "ahostsv6"].into_iter().zip(tools.addresses) {
            let found = format!("$(getent {family} web | head -1 | cut -d' ' -f1)");
            let url = match family {
                "ahostsv4" => format!("http://{found}/"),
                _ => format!("http://[{found}]/"),
            };
            let script = format!("wget -qO- {url}");
            let mut seen = BTreeMap::new();
            eventually(&format!("{family} reaches both"), WAIT_LIMIT, || {
                let output = host.docker(&["exec", &tools.id, "sh", "-c", &script])?;
                let output = output.ok()?;
                let server = names.get(&word(&output, "host")?).context("a stranger")?;
                seen.insert(
                    *server == host.name(),
                    word(&output, "client")?.parse::<IpAddr>()?,
                );
                ensure!(seen.len() == 2, "so far {seen:?}");
                Ok(())
            })?;
            print_client_addresses("service address", &seen);
            ensure!(
                seen.values().all(|client| *client == ours),
                "{family} from {ours}: {seen:?}"
            );
        }
    }
    Ok(())
}

/// An external client connects to every host over IPv4 and IPv6.
fn check_via_published_port(hosts: &Hosts) -> Result<()> {
    let client = hosts.client();
    let ours: [IpAddr; 2] = [client.address().into(), client.address6().into()];
    for (port, service) in PORTS.into_iter().zip(["web", "plain"]) {
        let names = hosts_of(hosts, service)?;
        for host in hosts.iter() {
            for (to, ours) in addresses(host).into_iter().zip(ours) {
                let mut seen = BTreeMap::new();
                eventually(
                    &format!("{to} port {port} reaches both"),
                    WAIT_LIMIT,
                    || {
                        let reply = client.get(SocketAddr::new(to, port), "/", WAIT_LIMIT)?;
                        let server = names
                            .get(&word(&reply.text(), "host")?)
                            .context("a stranger")?;
                        let client = word(&reply.text(), "client")?.parse::<IpAddr>()?;
                        seen.insert(*server == host.name(), client);
                        ensure!(client == ours, "it saw {client} instead of {ours}");
                        ensure!(seen.len() == 2, "so far {seen:?}");
                        Ok(())
                    },
                )?;
                print_client_addresses(&format!("published port of {service}"), &seen);
            }
        }
    }
    Ok(())
}

/// A host connects to its own port on each of its addresses.
fn check_from_the_host(hosts: &Hosts) -> Result<()> {
    for host in hosts.iter() {
        for port in PORTS {
            let loopback: [IpAddr; 2] = [[127, 0, 0, 1].into(), [0, 0, 0, 0, 0, 0, 0, 1].into()];
            for to in addresses(host).into_iter().chain(loopback) {
                let reply = host.get(SocketAddr::new(to, port), "/")?;
                ensure!(reply.status == 200, "{to}: {}", reply.status);
                println!(
                    "{to} port {port} on itself: {}",
                    word(&reply.text(), "client")?
                );
            }
        }
    }
    Ok(())
}

/// A port is published only on the first host's address.
fn check_single_address_port(hosts: &Hosts) -> Result<()> {
    let first = hosts[0].address();
    let port = format!("{first}:{SINGLE_ADDRESS_PORT}:80");
    let create = [
        "service", "create", "--detach", "--name", "one", "-p", &port,
    ];
    let create = [&create[..], &[IMAGE_WEB_1]].concat();
    hosts[0].swarmr(&create)?.ok()?;
    running(hosts, "one", 1)?;
    let client = hosts.client();
    let at = |host: &Host| SocketAddr::new(host.address().into(), SINGLE_ADDRESS_PORT);
    eventually("it answers there", WAIT_LIMIT, || {
        let reply = client.get(at(&hosts[0]), "/", WAIT_LIMIT)?;
        let seen = word(&reply.text(), "client")?;
        ensure!(seen == client.address().to_string(), "it saw {seen}");
        Ok(())
    })?;
    let other_host = client.get(at(&hosts[1]), "/", WAIT_LIMIT);
    ensure!(other_host.is_err(), "the other host answers too");
    Ok(())
}

/// The server echoes the PROXY protocol header of its connection.
fn check_proxy_protocol(hosts: &Hosts) -> Result<()> {
    let port = format!("published={PROXY_PROTOCOL_PORT},target=80,proxy-protocol=v1");
    let script = "read first; while read line && [ ${#line} -gt 1 ]; do :; done; \
                  printf 'HTTP/1.1 200 OK\\r\\nConnection: close\\r\\n\\r\\n%s' \"$first\"";
    let create = [
        "service", "create", "--detach", "--name", "told", "-p", &port,
    ];
    let server = [
        IMAGE_TOOLS,
        "nc",
        "-ll",
        "-p",
        "80",
        "-e",
        "sh",
        "-c",
        script,
    ];
    hosts[0].swarmr(&[&create[..], &server].concat())?.ok()?;
    running(hosts, "told", 1)?;
    let client = hosts.client();
    for host in hosts.iter() {
        let families = [
            ("TCP4", client.address().into()),
            ("TCP6", IpAddr::from(client.address6())),
        ];
        for (to, (family, from)) in addresses(host).into_iter().zip(families) {
            let begin = format!("PROXY {family} {from} {to} ");
            eventually(
                "the server receives the client's address",
                WAIT_LIMIT,
                || {
                    let output =
                        client.get(SocketAddr::new(to, PROXY_PROTOCOL_PORT), "/", WAIT_LIMIT)?;
                    let output = output.text();
                    ensure!(
                        output.starts_with(&begin),
                        "{output:?} instead of {begin:?}"
                    );
                    Ok(())
                },
            )?;
            println!("header by {to}: {from}");
        }
    }
    Ok(())
}

fn print_client_addresses(what: &str, seen: &BTreeMap<bool, IpAddr>) {
    for (same, client) in seen {
        let location = if *same { "same host" } else { "other host" };
        println!("{what}, {location}: {client}");
    }
}

fn addresses(host: &Host) -> [IpAddr; 2] {
    [host.address().into(), host.address6().into()]
}

/// A service's container on a host.
struct Container {
    id: String,
    /// The IPv4 address and the IPv6 address.
    addresses: [IpAddr; 2],
}

fn container(host: &Host, service: &str) -> Result<Container> {
    let id = host.service_containers(service)?;
    let id = id.into_iter().next().context("no container")?;
    let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{.GlobalIPv6Address}}{{end}}";
    let output = host.docker(&["inspect", "--format", format, &id])?.ok()?;
    let words: Vec<IpAddr> = output.split_whitespace().flat_map(str::parse).collect();
    let addresses = words.try_into();
    Ok(Container {
        addresses: addresses
            .ok()
            .with_context(|| format!("not two of each: {output}"))?,
        id,
    })
}

/// Maps the host name inside each of a service's containers to the host that it runs on.
fn hosts_of(hosts: &Hosts, service: &str) -> Result<BTreeMap<String, String>> {
    let named = hosts.iter().map(|host| {
        let id = container(host, service)?.id;
        let name = host.docker(&["exec", &id, "hostname"])?.ok()?;
        Ok((name.trim().to_owned(), host.name().to_owned()))
    });
    named.collect()
}

fn word(text: &str, name: &str) -> Result<String> {
    let mut words = text
        .split_whitespace()
        .filter_map(|word| word.split_once('='));
    let found = words.find(|(key, _)| *key == name);
    Ok(found
        .with_context(|| format!("no {name} in {text:?}"))?
        .1
        .to_owned())
}
