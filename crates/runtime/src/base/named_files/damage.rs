//! Damaged files for the fuzz targets of what is stored in [`NamedFiles`](super::NamedFiles).

use std::path::Path;

use catga_fuzz::{Choices, allocated, write_checksums};

/// Damages `good`. Returns true with the result if its checksums were written again.
pub(crate) fn damage(choices: &mut Choices<'_>, good: &[u8]) -> (Vec<u8>, bool) {
    let has_checksums = choices.flip();
    let mut bytes = good.to_vec();
    choices.change(&mut bytes);
    if has_checksums {
        write_checksums(&mut bytes);
    }
    (bytes, has_checksums)
}

/// Writes `bytes` to `path` and calls `read`, which must not allocate much more than the file has.
pub(crate) fn read_damaged<T>(path: &Path, bytes: &[u8], read: impl FnOnce() -> T) -> T {
    std::fs::write(path, bytes).expect("written");
    let (read, took) = allocated(read);
    assert!(took.largest <= (80 << 10) + 4 * bytes.len(), "{took:?}");
    read
}
