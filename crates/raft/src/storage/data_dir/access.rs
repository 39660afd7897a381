//! Checks whether the user of this process can use a data directory on the disk of this machine.

use std::io;
use std::path::Path;

use catga_host::{Disk, Files};
use rustix::fs::{Access, access};
use rustix::io::Errno;

use super::contents::{PARTS, is_data};
use super::{DataDir, IDENTITY, INITIAL_MEMBERSHIP, LOCK};

impl DataDir {
    /// Checks that this user can use the files of a node in `dir`, if there are any. Changes nothing.
    ///
    /// # Errors
    /// When a permission is missing, or `dir` is behind a symbolic link without a target.
    pub fn check_access(dir: &Path) -> io::Result<()> {
        check_links(dir)?;
        let read_write = Access::READ_OK | Access::WRITE_OK;
        check(&dir.join(LOCK), Access::WRITE_OK)?;
        check(&dir.join(IDENTITY), Access::READ_OK)?;
        check(&dir.join(INITIAL_MEMBERSHIP), Access::READ_OK)?;
        for (part, end) in PARTS {
            let part = dir.join(part);
            check(&part, read_write | Access::EXEC_OK)?;
            let names = Disk.list(&part).unwrap_or_default();
            for name in names.iter().filter(|name| is_data(name, end)) {
                check(&part.join(name), read_write)?;
            }
        }
        Ok(())
    }
}

/// Replaces the "File exists" error of creating `dir` with a clearer error, if a dangling link caused it.
pub(super) fn explain(dir: &Path, error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::AlreadyExists => check_links(dir).err().unwrap_or(error),
        _ => error,
    }
}

fn check_links(dir: &Path) -> io::Result<()> {
    // Without a trailing slash, which would follow the link.
    for part in dir.components().as_path().ancestors() {
        if let (Ok(target), Ok(false)) = (part.read_link(), part.try_exists()) {
            let part = part.display();
            let target = target.display();
            let why = format!(
                "{part} is a symbolic link to {target}, which does not exist: create or mount it"
            );
            return Err(io::Error::new(io::ErrorKind::NotFound, why));
        }
    }
    Ok(())
}

fn check(path: &Path, needed: Access) -> io::Result<()> {
    let Err(error @ (Errno::ACCESS | Errno::PERM)) = access(path, needed) else { return Ok(()) };
    let path = path.display();
    let user = rustix::process::getuid().as_raw();
    let why = format!(
        "user {user} cannot use {path}: {error}: run the node as the owner of its files, or give them to \
         this user with `chown -R` and `chmod -R u+rwX`"
    );
    Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
}
