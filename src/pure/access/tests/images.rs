//! The images of services that are reserved for admins.

use super::*;

#[test]
fn only_admins_change_the_image_of_a_privileged_service() {
    let digest = format!("sha256:{}", "ab".repeat(32));
    let image = json!({"Image": format!("agent:1@{digest}")});
    let reserved = Cluster::with(&[web(image.clone(), true)]);
    let ordinary = Cluster::with(&[web(image, false)]);
    for name in [
        "agent:1",
        "docker.io/library/agent:1",
        "index.docker.io/library/agent:1",
        &digest,
        "abababababab",
    ] {
        assert_denied(
            reserved.policy().change_image(name),
            "service web is reserved",
        );
        assert_eq!(ordinary.policy().change_image(name), Ok(()));
    }
    for name in ["agent:2", "agent", "other:1"] {
        assert_eq!(reserved.policy().change_image(name), Ok(()), "{name}");
    }
    assert_eq!(reserved.policy().load_images(), Ok(()));
}

#[test]
fn no_archive_is_loaded_while_a_privileged_service_has_no_digest() {
    assert_eq!(Cluster::with(&[plain()]).policy().load_images(), Ok(()));
    let cluster = Cluster::with(&[privileged()]);
    assert_denied(
        cluster.policy().load_images(),
        "image web:1 could be replaced",
    );
}
