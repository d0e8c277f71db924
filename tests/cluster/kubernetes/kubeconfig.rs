//! Tests of `swarmr kubeconfig`, and of the kubeconfig that `client create` writes.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use super::Cluster;
use crate::cluster::helpers::run;

#[test]
fn a_context_is_merged_once_and_other_entries_are_kept() {
    let cluster = Cluster::start(1);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    let link = directory.path().join("link");
    let other =
        "current-context: other\ncontexts:\n- {name: other, context: {cluster: elsewhere}}\n";
    fs::write(&file, other).unwrap();
    symlink(&file, &link).unwrap();
    let merge = format!("kubeconfig --output {}", link.display());

    run(cluster.node(), &merge);
    let merged = fs::read_to_string(&file).unwrap();
    for line in [
        "cluster: elsewhere",
        "current-context: swarmr",
        "client-key-data: ",
    ] {
        assert!(merged.contains(line), "{line} is missing");
    }
    assert!(link.is_symlink());
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let clients = run(cluster.node(), "client ls -q");
    run(cluster.node(), &merge);
    assert_eq!(fs::read_to_string(&file).unwrap(), merged);
    assert_eq!(run(cluster.node(), "client ls -q"), clients);
}

#[test]
fn a_broken_file_or_a_used_port_changes_nothing() {
    let cluster = Cluster::start(1);
    let settings = || cluster.node().api().get("/swarm").unwrap()["Spec"].clone();
    let before = settings();
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    fs::write(path, "clusters: [\n").unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();

    for (output, reason) in [(path, "cannot read"), ("-", "already in use")] {
        let words = ["kubeconfig", "--port", &port, "--output", output];
        let error = cluster.node().swarmr(&words).unwrap().ok().unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
    assert_eq!(fs::read_to_string(path).unwrap(), "clusters: [\n");
    assert_eq!(settings(), before);
    assert_eq!(run(cluster.node(), "client ls -q"), "root");
}

#[test]
fn client_create_writes_a_kubeconfig_without_the_docker_api() {
    let cluster = Cluster::start(1);
    let directory = tempfile::tempdir().unwrap();
    let output = directory.path().display();
    run(cluster.node(), "namespace create shop");
    let create = format!("client create alice --grant shop=viewer --output {output}");
    let printed = run(cluster.node(), &create);
    assert!(printed.contains("export KUBECONFIG=") && !printed.contains("DOCKER_HOST"));
    let config = fs::read_to_string(directory.path().join("kubeconfig")).unwrap();
    assert!(config.contains("namespace: shop") && config.contains("user: alice@swarmr-"));
}
