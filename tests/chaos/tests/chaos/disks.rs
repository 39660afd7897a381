//! The disks that lose their power or become full.

use std::fs;
use std::io::Write;
use std::path::Path;

use catga_servers::{E2FSPROGS, require_root};

use crate::command::call;
use crate::disk::{Disk, sync};

fn create(at: &Path) -> Disk {
    require_root().expect("root");
    E2FSPROGS.directory().expect("mkfs.ext4");
    Disk::create(at).expect("a disk")
}

#[test]
fn power_cut_loses_unsynced_data() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = dir.path().join("disk");
    let mut disk = create(&at);
    let path = at.join("file");
    let mut file = fs::File::create(&path).expect("a file");
    file.write_all(b"synced").expect("written");
    file.sync_all().expect("synced");
    fs::File::open(&at).expect("the directory").sync_all().expect("synced");
    file.write_all(b", and not").expect("written");
    drop(file);
    disk.cut_power().expect("cut");
    assert_eq!(fs::read(&path).expect("it is there"), b"synced");
    disk.fill(4096).expect("filled");
    sync(&at).expect("synced");
    assert!(fs::write(at.join("more"), vec![1; 1 << 20]).is_err(), "there is no room");
    disk.free().expect("freed");
    disk.cut_power().expect("cut");
    fs::write(at.join("more"), vec![1; 1 << 20]).expect("there is room");
    disk.discard();
    assert!(fs::read_dir(&at).expect("empty").next().is_none());
}

#[test]
fn disk_that_is_not_mounted_is_not_filled() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = dir.path().join("disk");
    let disk = create(&at);
    call("umount", [&at]).expect("unmounted");
    // It asks to leave all space free, so that a broken check would not fill the disk of the host.
    let rejected = disk.fill(u64::MAX).expect_err("it is the disk of the host");
    assert!(rejected.contains("not mounted"), "{rejected}");
}
