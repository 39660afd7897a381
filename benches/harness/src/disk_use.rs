use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::Result;

/// Returns the space that the files below `path` take. Hard links share that of their file.
pub fn bytes_in(path: &Path) -> Result<u64> {
    let metadata = match fs::metadata(path) {
        // A running node has removed it.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        metadata => metadata?,
    };
    if metadata.is_dir() {
        return fs::read_dir(path)?.map(|entry| bytes_in(&entry?.path())).sum();
    }
    Ok(metadata.blocks() * 512 / metadata.nlink().max(1))
}
