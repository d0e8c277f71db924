//! Tests the warning for Traefik labels that nothing reads.

use super::helpers::{cluster, run};

const WIKI: &str = "
services:
  web:
    image: web:1
    labels:
      - traefik.http.routers.wiki.rule=Host(`wiki.test`)
      - traefik.http.services.wiki.loadbalancer.server.port=80
";

#[test]
fn suggested_routes_can_be_pasted_and_are_not_shown_beside_traefik() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let preview = |files: &[&str]| {
        let mut words = vec!["stack", "deploy", "--dry-run", "wiki"];
        words.extend(files.iter().flat_map(|file| ["-c", file]));
        let output = node.swarmr(&words).unwrap();
        assert!(output.succeeded(), "{output:?}");
        output.stderr
    };
    let file = write("compose.yaml", WIKI);

    let warning = preview(&[&file]);
    let routes = "services:\n  web:\n    x-swarmr:\n      routes:\n        - 'wiki.test=80'\n";
    assert_eq!(
        warning.matches("the Traefik labels").count(),
        1,
        "{warning}"
    );
    assert!(warning.contains(routes), "{warning}");

    let with_routes = preview(&[&file, &write("routes.yaml", routes)]);
    assert!(!with_routes.contains("Traefik"), "{with_routes}");

    run(
        node,
        "service create -d --no-resolve-image --replicas 0 --name edge traefik:v3",
    );
    let with_traefik = preview(&[&file]);
    assert!(!with_traefik.contains("Traefik"), "{with_traefik}");
}
