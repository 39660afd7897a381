//! Reserved disk space that is released step by step when a node must write to a full disk.
//!
//! Writes within a segment need no new space, except for copy-on-write files and quotas: btrfs rejects every write
//! once the limit of a subvolume is reached, but still deletes files (Linux, "btrfs: allow unlink to exceed subvolume
//! quota"). So the node can still store accepted entries, and the vote that it needs to start.

use std::path::{Path, PathBuf};

use catga_host::{Files, Open};

/// The number of files, released one by one: each start on a full disk may need one or two.
const FILES: u64 = 16;

/// A segment is this many times as large as the whole reserve.
const SEGMENT_RATIO: u64 = 8;

/// The directory of the reserve, beside the log in `dir`.
fn reserve_dir(dir: &Path) -> PathBuf {
    dir.with_file_name("reserve")
}

fn path(dir: &Path, number: u64) -> PathBuf {
    reserve_dir(dir).join(format!("{number:02}"))
}

/// Creates the missing files as far as there is space; true if the reserve is complete.
pub(super) async fn fill(files: &dyn Files, dir: &Path, segment_bytes: u64) -> bool {
    let exists = |number| {
        let path = path(dir, number);
        match files.open(&path, Open::Create) {
            Err(error) => error.kind() == std::io::ErrorKind::AlreadyExists,
            Ok(file) => {
                let allocated = file.allocate(segment_bytes / SEGMENT_RATIO / FILES);
                // If it cannot be removed either, it stays with less space.
                allocated.is_ok() || files.remove(&path).is_err()
            }
        }
    };
    files.create_dir(&reserve_dir(dir)).await.is_ok() && (0..FILES).all(exists)
}

/// Releases one file; false if none is left.
pub(super) fn release(files: &dyn Files, dir: &Path) -> bool {
    (0..FILES).any(|number| files.remove(&path(dir, number)).is_ok())
}
