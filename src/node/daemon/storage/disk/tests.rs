//! Tests the state directory's levels, keys and settings.

use golden::{Form, Group};
use swarmr_spec::NodeId;

use super::*;

#[test]
fn directory_tracks_the_cluster_version_and_rejects_newer_ones() {
    let folder = tempfile::tempdir().unwrap();
    let version = || fs::read_to_string(folder.path().join(VERSION)).unwrap();
    let disk = StateDirectory::open(folder.path()).unwrap();
    assert_eq!(
        (disk.level(), version().as_str()),
        (ClusterVersion::FIRST, "1\n")
    );
    disk.raise_level(ClusterVersion::SECOND).unwrap();
    disk.raise_level(ClusterVersion::FIRST).unwrap();
    assert_eq!(
        (disk.level(), version().as_str()),
        (ClusterVersion::SECOND, "2\n")
    );
    drop(disk);
    let disk = StateDirectory::open(folder.path()).unwrap();
    assert_eq!(disk.level(), ClusterVersion::SECOND);
    disk.clear_all().unwrap();
    assert_eq!(
        version(),
        "1\n",
        "a node that has left may join an older cluster"
    );
    drop(disk);
    fs::write(folder.path().join(VERSION), "99\n").unwrap();
    let refused = StateDirectory::open(folder.path()).unwrap_err().to_string();
    assert!(
        refused.contains("99") && refused.contains("later"),
        "{refused}"
    );
}

#[test]
fn previous_key_stays_until_every_file_is_resealed() {
    let folder = tempfile::tempdir().unwrap();
    let disk = StateDirectory::open(folder.path()).unwrap();
    fs::write(folder.path().join("raft/FORMAT"), "").unwrap();
    disk.raise_level(ClusterVersion::SECOND).unwrap();
    let blocking_dir = folder.path().join("agent").join(swarmr_agent::SEALED[0]);
    fs::create_dir(&blocking_dir).unwrap();
    let error = disk.reencrypt().unwrap_err().to_string();
    assert!(error.contains("cannot encrypt"), "{error}");
    disk.discard_previous_key().unwrap();
    assert!(!disk.keyring().is_reencrypted());
    fs::remove_dir(blocking_dir).unwrap();
    disk.reencrypt().unwrap();
    disk.discard_previous_key().unwrap();
    assert!(disk.keyring().is_reencrypted());
}

#[test]
fn settings_format_is_compatible_with_older_releases() {
    let settings = Settings {
        listen: "0.0.0.0:2377".parse().unwrap(),
        advertise: "192.0.2.1:2377".parse().unwrap(),
        data_path_addr: Ipv4Addr::new(192, 0, 2, 1),
        raft_id: Some(1),
        managers: vec![ManagerAddr {
            node: NodeId::from_bits(1),
            addr: "192.0.2.1:2377".to_owned(),
        }],
        certificates_since: 0,
        twin_of: None,
        advertise_interface: None,
        former_addresses: Vec::new(),
        data_path_interface: None,
    };
    let round_trip = |bytes: &[u8]| {
        let settings: Settings = serde_json::from_slice(bytes)?;
        serde_json::to_vec_pretty(&settings)
    };
    let mut group = Group::open("settings", Form::Json);
    let written = serde_json::to_vec_pretty(&settings).unwrap();
    group.check_sample("settings", written, round_trip);
    group.finish();
}

#[test]
fn a_deleted_directory_is_created_and_locked_again() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path().join("state");
    let disk = StateDirectory::open(&root).unwrap();
    fs::remove_dir_all(&root).unwrap();
    disk.clear_all().unwrap();
    assert!(SUBDIRECTORIES.iter().all(|part| root.join(part).is_dir()));
    let refused = StateDirectory::open(&root).unwrap_err().to_string();
    assert!(
        refused.contains("in use by another swarmr daemon"),
        "{refused}"
    );

    fs::remove_dir_all(&root).unwrap();
    let _successor = StateDirectory::open(&root).unwrap();
    let refused = disk.clear_all().unwrap_err().to_string();
    assert!(
        refused.contains("in use by another swarmr daemon"),
        "{refused}"
    );
}
