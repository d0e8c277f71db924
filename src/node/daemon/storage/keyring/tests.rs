//! Tests creating, locking, rotating and discarding keys.

use std::fs;

use super::*;

struct Disk(tempfile::TempDir);

impl Disk {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("node")).unwrap();
        fs::create_dir(root.path().join("raft")).unwrap();
        Self(root)
    }

    fn start(&self) -> Keyring {
        self.start_at(ClusterVersion::NEWEST)
    }

    fn start_at(&self, level: ClusterVersion) -> Keyring {
        Keyring::load(self.0.path(), level).unwrap()
    }
}

fn key(bits: u128) -> UnlockKey {
    UnlockKey::from_bits([bits; 2])
}

fn unwrap_sealing(keyring: &Keyring) -> Sealing {
    keyring.sealing().unwrap().expect("a seal")
}

fn sealed(keyring: &Keyring) -> Vec<u8> {
    let mut bytes = b"data".to_vec();
    unwrap_sealing(keyring).seal.seal(b"x", 0, &mut bytes);
    bytes
}

#[test]
fn keys_are_locked_rotated_and_unlocked_with_the_last_known_key() {
    let disk = Disk::new();
    let keyring = disk.start();
    assert!(!keyring.renew().unwrap(), "no earlier keys exist");
    let bytes = sealed(&keyring);
    let file = keyring.seal("file", b"text").unwrap();
    assert!(!disk.start().is_locked() && !keyring.renew().unwrap());
    keyring.follow(Some(&key(1)), 5).unwrap();
    // A restarting manager replays older states.
    keyring.follow(None, 4).unwrap();
    let restarted = disk.start();
    assert!(restarted.is_locked());
    let error = restarted.sealing().map(drop).unwrap_err();
    assert_eq!(error.to_string(), "this node's keys are locked");
    assert_eq!(restarted.unlock(&key(2)), Err(WrongKey));
    restarted.unlock(&key(1)).unwrap();
    assert!(restarted.renew().unwrap());
    assert_eq!(restarted.open("file", file).unwrap(), b"text");
    let sealing = unwrap_sealing(&restarted);
    let Former::Seal(previous) = sealing.former else {
        panic!("the key was stored unlocked and is still in use");
    };
    assert_eq!(previous.open(b"x", &bytes).unwrap(), b"data");
    restarted.discard_previous_key().unwrap();
    let bytes = sealed(&restarted);

    restarted.follow(Some(&key(2)), 6).unwrap();
    let restarted = disk.start();
    assert_eq!(restarted.unlock(&key(1)), Err(WrongKey));
    restarted.unlock(&key(2)).unwrap();
    assert!(!restarted.renew().unwrap());
    let sealing = unwrap_sealing(&restarted);
    assert!(matches!(sealing.former, Former::Nothing));
    assert_eq!(sealing.seal.open(b"x", &bytes).unwrap(), b"data");
    restarted.follow(None, 7).unwrap();
    assert!(!disk.start().is_locked());
}

#[test]
fn a_worker_has_no_lock() {
    let disk = Disk::new();
    let keyring = disk.start();
    let written = keyring.seal_private_key("pem").unwrap();
    keyring.follow(Some(&key(1)), 5).unwrap();
    assert!(!disk.start().is_locked(), "it is not a manager yet");
    unwrap_sealing(&keyring);
    keyring.follow(Some(&key(1)), 5).unwrap();
    assert!(disk.start().is_locked());
    keyring.remove_lock().unwrap();
    let restarted = disk.start();
    assert_eq!(restarted.open_private_key(&written).unwrap(), "pem");
    assert_eq!(
        restarted.open_private_key("-----BEGIN").unwrap(),
        "-----BEGIN"
    );
    restarted.forget();
    let error = restarted.open_private_key(&written).unwrap_err();
    assert!(error.contains("is missing"), "{error}");
}

#[test]
fn unencrypted_legacy_log_is_read_and_sealed_once() {
    let disk = Disk::new();
    fs::write(disk.0.path().join("raft/FORMAT"), "").unwrap();
    let keyring = disk.start();
    assert!(matches!(unwrap_sealing(&keyring).former, Former::Plain));
    let again = disk.start();
    assert!(matches!(unwrap_sealing(&again).former, Former::Plain));
    assert!(!again.is_reencrypted());
    again.discard_previous_key().unwrap();
    assert!(again.is_reencrypted());
    let settled = unwrap_sealing(&disk.start());
    assert!(matches!(settled.former, Former::Nothing));
}

#[test]
fn nothing_is_sealed_while_a_downgrade_is_possible() {
    let disk = Disk::new();
    let keyring = disk.start_at(ClusterVersion::FIRST);
    assert!(!keyring.renew().unwrap() && keyring.sealing().unwrap().is_none());
    assert_eq!(keyring.seal("file", b"text").unwrap(), b"text");
    assert_eq!(keyring.seal_private_key("pem").unwrap(), "pem");
    keyring.discard_previous_key().unwrap();
    keyring.follow(Some(&key(1)), 5).unwrap();
    keyring.remove_lock().unwrap();
    assert!(!keyring.is_reencrypted() && !keyring.path.exists());

    fs::write(disk.0.path().join("raft/FORMAT"), "").unwrap();
    keyring.apply_level(ClusterVersion::SECOND);
    assert!(keyring.renew().unwrap());
    assert!(matches!(unwrap_sealing(&keyring).former, Former::Plain));
    assert_ne!(keyring.seal("file", b"text").unwrap(), b"text");
    keyring.apply_level(ClusterVersion::FIRST);
    let sealed = keyring.seal("file", b"text").unwrap();
    assert_ne!(sealed, b"text", "keys that are in use stay");
}

#[test]
fn upgraded_worker_reencrypts_its_files() {
    let disk = Disk::new();
    fs::create_dir(disk.0.path().join("tls")).unwrap();
    fs::write(disk.0.path().join("tls/node.pem"), "pem").unwrap();
    let keyring = disk.start();
    // The agent may be the first to need a key.
    keyring.seal("file", b"text").unwrap();
    assert!(keyring.renew().unwrap() && disk.start().renew().unwrap());
    keyring.discard_previous_key().unwrap();
    assert!(!disk.start().renew().unwrap());
}

#[test]
fn missing_keys_fail_with_advice() {
    let disk = Disk::new();
    let keyring = disk.start();
    let written = keyring.seal_private_key("pem").unwrap();
    unwrap_sealing(&keyring);
    keyring.follow(Some(&key(1)), 5).unwrap();
    let locked = disk.start().open_private_key(&written).unwrap_err();
    assert!(locked.contains("swarmr unlock"), "{locked}");
    let disk = Disk::new();
    let another = disk.start();
    unwrap_sealing(&another);
    let another = another.open_private_key(&written).unwrap_err();
    assert!(another.contains("restore the whole"), "{another}");
}
