//! Volumes that expose the host, and volumes of services that are reserved for admins.

use swarmr_state::objects::protection::ProtectionChange;
use swarmr_state::objects::volume::VolumeAction;

use super::*;

fn mounting(source: &str, is_privileged: bool) -> ServiceSpec {
    let mount = json!({"Type": "volume", "Source": source, "Target": "/data"});
    let mut spec = web(json!({"Mounts": [mount]}), is_privileged);
    spec.labels.insert("disk".to_owned(), "web-1".to_owned());
    spec
}

fn change(name: &str, action: VolumeAction) -> Op {
    let name = name.to_owned();
    Op::ChangeVolume { name, action }
}

const CHANGES: [VolumeAction; 6] = [
    VolumeAction::Bind { node: MANAGER },
    VolumeAction::Release,
    VolumeAction::Move { to: MANAGER },
    VolumeAction::CancelMove,
    VolumeAction::Remove { node: None },
    VolumeAction::Restore { node: MANAGER },
];
const BACKUP: VolumeAction = VolumeAction::Backup { node: MANAGER };

#[test]
fn no_template_reaches_a_volume_that_binds_a_host_path() {
    let mut cluster = Cluster::new();
    cluster.report_volumes(&[("data", None), ("web-1", Some("/etc"))]);
    let reaching = [
        "web-1",
        "{{.Service.Name}}-1",
        "{{.Service.Labels.disk}}",
        "web-{{.Task.Slot}}",
        "{{.Node.Hostname}}",
        r#"{{if eq .Task.Slot "2"}}web-1{{else}}data{{end}}"#,
    ];
    for source in reaching {
        let checked = cluster.policy().service(&mounting(source, false));
        assert_denied(checked, "volume web-1 binds the host path /etc");
    }
    for source in [
        "data",
        "{{.Service.Name}}_{{.Task.Slot}}",
        "{{.Node.Hostname}}-cache",
        "{{.Task.ID}}",
    ] {
        let checked = cluster.policy().service(&mounting(source, false));
        assert_eq!(checked, Ok(()), "{source}");
    }
    for action in CHANGES.into_iter().chain([BACKUP]) {
        assert_denied(
            cluster.authorize(&change("web-1", action)),
            "host path /etc",
        );
    }
    for config in [
        json!({"Binds": ["web-1:/data:ro"]}),
        json!({"Mounts": [{"Type": "volume", "Source": "web-1", "Target": "/data"}]}),
    ] {
        assert_denied(
            cluster.policy().existing_container(&config),
            "host path /etc",
        );
        let mut body = json!({"HostConfig": config});
        assert_denied(cluster.policy().new_container(&mut body), "host path /etc");
    }
    cluster.configure(&json!({"OperatorMounts": ["/etc"]}));
    for source in reaching {
        assert_eq!(cluster.policy().service(&mounting(source, false)), Ok(()));
    }
}

#[test]
fn driver_options_determine_whether_a_volume_exposes_the_host() {
    for (options, is_exposed) in [
        (json!({"type": "none", "o": "bind", "device": "/etc"}), true),
        (
            json!({"type": "nfs", "o": "ro,rbind", "device": "/etc"}),
            true,
        ),
        (json!({"type": "ext4", "device": "/dev/sda1"}), true),
        (
            json!({"type": "nfs", "o": "addr=nas", "device": ":/a"}),
            false,
        ),
        (json!({"type": "tmpfs", "device": "tmpfs"}), false),
        (json!({"size": "1g"}), false),
    ] {
        let inspected = json!({"Name": "data", "Driver": "local", "Options": options});
        let on_engine = Cluster::new().policy().engine_volume(&inspected);
        assert_eq!(on_engine.is_err(), is_exposed, "{options}");
        // No node has the volume yet, but an admin's service will create it.
        let mount = json!({"Source": "data", "Target": "/data",
            "VolumeOptions": {"DriverConfig": {"Options": options}}});
        let cluster = Cluster::with(&[web(json!({"Mounts": [mount]}), false)]);
        let declared = cluster.policy().service(&mounting("data", false));
        assert_eq!(declared.is_err(), is_exposed, "{options}");
    }
}

#[test]
fn only_admins_change_the_volumes_of_a_privileged_service() {
    for (source, name) in [("data", "data"), ("data-{{.Task.Slot}}", "data-7")] {
        let mut reserved = Cluster::with(&[mounting(source, true)]);
        let mut ordinary = Cluster::with(&[mounting(source, false)]);
        reserved.report_volumes(&[(name, None)]);
        ordinary.report_volumes(&[(name, None)]);
        let reason = "service web is reserved";
        for action in CHANGES {
            assert_denied(reserved.authorize(&change(name, action)), reason);
            assert_eq!(reserved.authorize(&change("other", action)), Ok(()));
            assert_eq!(ordinary.authorize(&change(name, action)), Ok(()));
        }
        assert_eq!(reserved.authorize(&change(name, BACKUP)), Ok(()));
        assert_denied(reserved.policy().change_volume(name), reason);
        assert_denied(reserved.policy().prune_volumes(MANAGER), reason);
        assert_eq!(ordinary.policy().change_volume(name), Ok(()));
        assert_eq!(ordinary.policy().prune_volumes(MANAGER), Ok(()));
    }
}

#[test]
fn volume_move_cannot_include_a_privileged_services_volume() {
    let mounts = ["data", "logs"].map(|it| json!({"Source": it, "Target": format!("/{it}")}));
    let mut cluster = Cluster::with(&[web(json!({"Mounts": mounts}), false)]);
    cluster.report_volumes(&[("data", None), ("logs", None)]);
    let mut agent = mounting("logs", true);
    agent.name = "agent".to_owned();
    cluster.apply(create(OTHER, agent));
    let moved = cluster.authorize(&change("data", VolumeAction::Move { to: MANAGER }));
    assert_denied(moved, "service agent is reserved");
}

#[test]
fn protection_of_a_volume_needs_access_to_its_services() {
    let request = |change| Op::ChangeProtection(Box::new(change));
    let sync = request(ProtectionChange::RequestSync {
        name: "data".to_owned(),
    });
    let cluster = Cluster::with(&[mounting("data", false)]);
    assert_eq!(cluster.authorize(&sync), Ok(()));
    let reserved = Cluster::with(&[mounting("data", true)]);
    assert_denied(reserved.authorize(&sync), "volume data affects a service");

    let name = "offsite".to_owned();
    let removal = request(ProtectionChange::RemoveDestination { name });
    assert_denied(cluster.authorize(&removal), "backup destinations");
    let plan = request(ProtectionChange::Plan(Vec::new()));
    assert_denied(proposal(ClientRole::Admin, &plan, &cluster.0), "daemon");
}
