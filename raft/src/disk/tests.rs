//! Tests that the simulated disk behaves like a real one and loses what a real one may lose.

use std::collections::BTreeSet;

use rustix::io::Errno;

use super::*;

fn write(file: &DiskPath, bytes: &[u8]) {
    let file = file.open(Open::Any).unwrap();
    let end = file.length().unwrap();
    file.write_all_at(bytes, end).unwrap();
}

/// Returns every content that a file may have after a power cut.
fn possible_contents(disk: &SimDisk, path: &str) -> BTreeSet<Option<Vec<u8>>> {
    let volume = disk.volume();
    let count = volume.unsynced().len();
    let cuts = (0..(1u32 << count)).map(|kept| {
        let outcome = |at| [Fate::Lost, Fate::Kept][((kept >> at) & 1) as usize];
        volume.cut(&(0..count).map(outcome).collect::<Vec<_>>())
    });
    let files = cuts.map(|cut| cut.files().get(Path::new(path)).map(|it| it.to_vec()));
    files.collect()
}

#[test]
fn real_and_simulated_disks_behave_alike() {
    let dir = tempfile::tempdir().unwrap();
    for root in [SimDisk::default().path("/root"), dir.path().into()] {
        let below = root.join("a").join("b");
        assert!(!below.exists().unwrap());
        assert_eq!(below.list().unwrap_err().kind(), io::ErrorKind::NotFound);
        below.make_dirs().unwrap();
        let file = below.join("file");
        for mode in [Open::Read, Open::Write] {
            let error = file.open(mode).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::NotFound);
        }
        write(&file, b"one");
        write(&file, b"two");
        assert_eq!(file.read().unwrap(), b"onetwo");
        let error = file.open(Open::New).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
        let held = file.open(Open::Read).unwrap();
        let error = held.write_all_at(b"x", 0).unwrap_err();
        assert_eq!(Errno::from_io_error(&error), Some(Errno::BADF));
        let error = held.read_exact_at(&mut [0; 7], 0).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        file.replace(b"three").unwrap();
        assert_eq!(file.read().unwrap(), b"three");
        file.open(Open::Write).unwrap().set_length(7).unwrap();
        assert_eq!(file.read().unwrap(), b"three\0\0");
        assert_eq!(held.length().unwrap(), 6, "it was opened before");
        assert_eq!(below.list().unwrap().len(), 1);
        let lock = file.open(Open::Any).unwrap();
        assert!(lock.try_lock().unwrap());
        assert!(!file.open(Open::Any).unwrap().try_lock().unwrap());
        drop(lock);
        assert!(file.open(Open::Any).unwrap().try_lock().unwrap());
        file.remove().unwrap();
        assert!(!file.exists().unwrap());
    }
}

#[test]
fn any_subset_of_unsynced_sectors_may_survive() {
    let disk = SimDisk::default();
    let file = disk.path("/file");
    write(&file, &[1; 512]);
    file.open(Open::Write).unwrap().sync_data().unwrap();
    file.parent().sync_dir().unwrap();
    write(&file, &[2; 600]);
    let parts = |parts: &[(u8, usize)]| {
        let bytes = parts.iter().flat_map(|(byte, times)| vec![*byte; *times]);
        Some(bytes.collect::<Vec<u8>>())
    };
    let expected = [
        parts(&[(1, 512)]),
        parts(&[(1, 512), (2, 512)]),
        parts(&[(1, 512), (2, 600)]),
        parts(&[(1, 512), (0, 512), (2, 88)]),
        parts(&[(1, 512), (0, 600)]),
        parts(&[(1, 512), (2, 512), (0, 88)]),
    ];
    assert_eq!(possible_contents(&disk, "/file"), BTreeSet::from(expected));
}

#[test]
fn directory_entry_is_durable_after_directory_sync() {
    let disk = SimDisk::default();
    let old = disk.path("/dir/old");
    let new = disk.path("/dir/new");
    old.parent().make_dirs().unwrap();
    write(&old, b"x");
    old.open(Open::Write).unwrap().sync_data().unwrap();
    let present = Some(b"x".to_vec());
    let maybe = BTreeSet::from([None, present.clone()]);
    assert_eq!(possible_contents(&disk, "/dir/old"), maybe);
    old.parent().sync_dir().unwrap();
    assert!(
        possible_contents(&disk, "/dir/old").contains(&None),
        "nor is /dir kept"
    );
    old.parent().parent().sync_dir().unwrap();
    assert_eq!(
        possible_contents(&disk, "/dir/old"),
        BTreeSet::from([present])
    );
    old.rename(&new).unwrap();
    assert_eq!(possible_contents(&disk, "/dir/new"), maybe);
    old.parent().sync_dir().unwrap();
    assert_eq!(possible_contents(&disk, "/dir/old"), BTreeSet::from([None]));
    new.remove().unwrap();
    assert_eq!(possible_contents(&disk, "/dir/new"), maybe);
}

#[test]
fn a_torn_sector_ends_the_file() {
    let disk = SimDisk::default();
    write(&disk.path("/file"), &[3; 700]);
    let volume = disk.volume();
    let sector = |bytes| Unsynced::Sector { bytes };
    let unsynced = [Unsynced::Name, Unsynced::Length, sector(512), sector(188)];
    assert_eq!(volume.unsynced(), unsynced);
    let cut = volume.cut(&[Fate::Kept, Fate::Kept, Fate::Kept, Fate::Torn(5)]);
    assert_eq!(cut.files()[Path::new("/file")].to_vec(), [3; 517]);
}

#[test]
fn each_fault_fires_once_with_its_effect() {
    for (fault, written) in [(Fault::Write, 0), (Fault::ShortWrite, 5), (Fault::Full, 5)] {
        let disk = SimDisk::default();
        let file = disk.path("/file").open(Open::New).unwrap();
        disk.fail(disk.operations() + 1, fault);
        file.write_all_at(&[1; 10], 0).unwrap();
        let error = file.write_all_at(&[1; 10], 10).unwrap_err();
        let is_full = fault == Fault::Full;
        let errno = if is_full { Errno::NOSPC } else { Errno::IO };
        assert_eq!(Errno::from_io_error(&error), Some(errno));
        assert_eq!(file.length().unwrap(), 10 + written);
        assert_eq!(disk.fired(fault), 1);
        let again = file.write_all_at(&[1; 1], 0).err();
        let again = again.map(|error| error.kind());
        assert_eq!(again, is_full.then_some(io::ErrorKind::StorageFull));
        disk.make_room();
        file.write_all_at(&[1; 1], 0).unwrap();
    }
}

#[test]
fn data_of_a_failed_sync_is_readable_until_the_cache_is_dropped() {
    let disk = SimDisk::default();
    let file = disk.path("/file").open(Open::New).unwrap();
    disk.fail(0, Fault::Sync);
    file.write_all_at(&[1; 10], 0).unwrap();
    let error = file.sync_data().unwrap_err();
    assert_eq!(Errno::from_io_error(&error), Some(Errno::IO));
    file.sync_data().unwrap();
    let read = || {
        let mut bytes = [7; 10];
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes
    };
    assert_eq!(read(), [1; 10]);
    file.drop_cache();
    assert_eq!(read(), [0; 10], "the length had reached the disk");
}

#[test]
fn power_cut_invalidates_old_handles() {
    let disk = SimDisk::default();
    let file = disk.path("/file");
    write(&file, b"x");
    let held = file.open(Open::Write).unwrap();
    assert!(held.try_lock().unwrap());
    let next = disk.cut_power(|_| 1);
    let error = held.write_all_at(b"y", 0).unwrap_err();
    assert!(error.to_string().contains("process has exited"), "{error}");
    assert!(disk.has_ended());
    let file = next.path("/file");
    assert_eq!(file.read().unwrap(), b"x");
    assert!(file.open(Open::Write).unwrap().try_lock().unwrap());
}

#[test]
fn process_crashes_before_the_scheduled_operation() {
    let disk = SimDisk::default();
    let file = disk.path("/file").open(Open::New).unwrap();
    disk.end_before(disk.operations() + 1);
    file.write_all_at(b"x", 0).unwrap();
    assert!(!disk.has_ended());
    let error = file.write_all_at(b"y", 1).unwrap_err();
    assert!(error.to_string().contains("process has exited"), "{error}");
    assert!(disk.has_ended());
    let left = disk.end_process();
    assert_eq!(left.path("/file").read().unwrap(), b"x");
}
