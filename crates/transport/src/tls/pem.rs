//! Reads PEM files through the file system of the host.

use std::io;
use std::path::Path;

use catga_host::{Files, Open, pem};

/// Limits a file to some hundred certificates.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads the file at `path`, with line breaks and encoding as PEM parsers require them. Blocks.
///
/// # Errors
/// The path, and why the file cannot be read.
pub fn read_pem(files: &dyn Files, path: &Path) -> Result<Vec<u8>, String> {
    let from = path.display();
    let bytes = read(files, path).map_err(|error| format!("{from} cannot be read: {error}"))?;
    pem::decode(&bytes, from).map(String::into_bytes)
}

fn read(files: &dyn Files, path: &Path) -> io::Result<Vec<u8>> {
    let file = files.open(path, Open::Read)?;
    let length = file.len()?;
    if length > FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "it has {length} bytes, the limit is {FILE_BYTES_MAX}"
        )));
    }
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    file.read_at(&mut bytes, 0)?;
    Ok(bytes)
}
