//! The options of routes, from a stack file to curl, with nginx as the application.

use std::fs;

use anyhow::{Result, ensure};
use testhosts::{Hosts, eventually};

use super::{curl, swarmr, wait_until_all_nodes_serve};
use crate::real::{WAIT_LIMIT, cluster};

#[test]
fn extended_route_options_take_effect() -> Result<()> {
    let hosts = cluster(1)?;
    hosts.explain(deploy(&hosts).and_then(|()| check_options(&hosts)))
}

fn deploy(hosts: &Hosts) -> Result<()> {
    let node = &hosts[0];
    fs::write(node.folder().join("stack.yml"), include_str!("options.yml"))?;
    node.sh(&format!(
        "set -e; cd {}
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=app \
             -addext subjectAltName=DNS:app.internal -keyout key.pem -out certificate.pem
         swarmr update --proxy-protocol-from 127.0.0.1
         swarmr stack deploy --resolve-image never -c stack.yml shop",
        node.folder().display()
    ))?
    .ok()?;
    wait_until_all_nodes_serve(hosts, "-k -b session=good https://shop.test/admin")
}

fn check_options(hosts: &Hosts) -> Result<()> {
    let node = &hosts[0];
    let fetch = |arguments: &str| curl(hosts, node, &format!("-gki {arguments}"))?.ok();
    let expect = |arguments: &str, expected: &str| -> Result<()> {
        let response = fetch(arguments)?;
        ensure!(response.contains(expected), "{arguments}: {response}");
        Ok(())
    };
    let query = r#"/?query=up{job="a"}"#;
    expect(&format!("--http1.1 'https://shop.test{query}'"), query)?;
    expect(&format!("--http2 'https://shop.test{query}'"), query)?;

    expect(
        "'http://www.shop.test/a?b'",
        "location: http://shop.test/a?b",
    )?;
    wait_until_all_nodes_serve(hosts, "-kL https://www.shop.test/")?;
    expect("-H 'X-Team: red' http://shop.test/", "team=blue")?;
    let response = fetch("--compressed https://shop.test/")?;
    for part in [
        "strict-transport-security: max-age=31536000",
        "content-encoding: gzip",
        "team=blue",
    ] {
        ensure!(response.contains(part), "{response}");
    }
    ensure!(!response.contains("server:"), "{response}");

    expect("http://shop.test/limited", "200 OK")?;
    expect("http://shop.test/limited", "429 Too Many Requests")?;
    expect("http://shop.test/secure", "https /secure")?;
    expect("http://shop.test/impostor", "tls_certificate_error")?;

    let balanced =
        "curl -sS --noproxy '*' --haproxy-protocol -H 'Host: shop.test' http://127.0.0.1/";
    let response = node.sh(balanced)?.ok()?;
    ensure!(response.contains("client=127.0.0.1"), "{response}");
    expect("--haproxy-protocol http://shop.test/", "400 Bad Request")?;

    let admin = "-H 'Remote-User: root' http://shop.test/admin/x";
    let signed_in = format!("-b session=good {admin}");
    expect(admin, "sign in for /admin/x")?;
    expect(&signed_in, "user=ann")?;
    swarmr(node, "service scale shop_auth=0")?;
    eventually("the route fails closed", WAIT_LIMIT, || {
        expect(&signed_in, "authentication service has no ready task")
    })
}
