use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

/// The user and the group that servers run as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct User {
    uid: u32,
    gid: u32,
}

impl User {
    /// The user for a server that refuses to run as root. None if this process is not root.
    ///
    /// # Errors
    /// When the machine has neither the user `postgres` nor `nobody`.
    pub(crate) fn instead_of_root() -> Result<Option<Self>> {
        if !is_root() {
            return Ok(None);
        }
        let users = fs::read_to_string("/etc/passwd").context("cannot read /etc/passwd")?;
        let found = ["postgres", "nobody"].into_iter().find_map(|name| find(&users, name));
        found.map(Some).context("a server cannot run as root, and there is no user `nobody`")
    }

    /// Runs `command` as this user.
    pub(crate) fn run(self, command: &mut Command) {
        command.uid(self.uid).gid(self.gid);
    }

    /// Makes this user the owner of `path`.
    pub(crate) fn own(self, path: &Path) -> io::Result<()> {
        std::os::unix::fs::chown(path, Some(self.uid), Some(self.gid))
    }
}

/// Returns true if this process runs as root. Checks the owner of `/proc/self`, or of a new file without `/proc`.
pub fn is_root() -> bool {
    let owner = fs::metadata("/proc/self").or_else(|_| tempfile::tempfile()?.metadata());
    owner.is_ok_and(|owner| owner.uid() == 0)
}

/// Finds a user in the text of `/etc/passwd`.
fn find(users: &str, name: &str) -> Option<User> {
    let fields = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let fields = fields.into_iter().find(|fields| fields.first() == Some(&name))?;
    Some(User { uid: fields.get(2)?.parse().ok()?, gid: fields.get(3)?.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_found_by_name() {
        let users = "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65533::/:/bin/false\n";
        assert_eq!(find(users, "nobody"), Some(User { uid: 65534, gid: 65533 }));
        assert_eq!(find(users, "postgres"), None);
    }
}
