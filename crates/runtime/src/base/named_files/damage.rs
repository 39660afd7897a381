//! Corrupts files for the fuzz targets of the stores that use [`NamedFiles`](super::NamedFiles).

use std::path::Path;

use catga_fuzz::{Choices, allocated, write_checksums};

/// Returns a damaged copy of the file `good`, and whether the checksums of the copy were corrected. With correct
/// checksums, the damage reaches the code that decodes the content.
pub(crate) fn damage(choices: &mut Choices<'_>, good: &[u8]) -> (Vec<u8>, bool) {
    let has_checksums = choices.flip();
    let mut bytes = good.to_vec();
    choices.change(&mut bytes);
    if has_checksums {
        write_checksums(&mut bytes);
    }
    (bytes, has_checksums)
}

/// Writes `bytes` to `path` and calls `read`. Panics if `read` makes an allocation that is much larger than the file,
/// as it would if it trusted a damaged length.
pub(crate) fn read_damaged<T>(path: &Path, bytes: &[u8], read: impl FnOnce() -> T) -> T {
    std::fs::write(path, bytes).expect("written");
    let (result, took) = allocated(read);
    assert!(took.largest <= (80 << 10) + 4 * bytes.len(), "{took:?}");
    result
}
