use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::Missing;

/// The bit of `CAP_SYS_ADMIN` in the capabilities of a process. Mounts and network namespaces need it.
const SYS_ADMIN: u64 = 1 << 21;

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

/// Checks that this process may mount disks and create networks, which only Linux offers to the tests.
///
/// # Errors
/// [`Missing`] for another user than root, and for root in a container that has taken that permission away.
pub fn require_root() -> Result<()> {
    ensure!(may_mount(), Missing::root());
    Ok(())
}

pub(crate) fn may_mount() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    is_root() && has_sys_admin(&status)
}

/// Reads the effective capabilities in the text of `/proc/self/status`.
fn has_sys_admin(status: &str) -> bool {
    let digits = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let capabilities = digits.and_then(|digits| u64::from_str_radix(digits.trim(), 16).ok());
    capabilities.is_some_and(|capabilities| capabilities & SYS_ADMIN != 0)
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

    #[test]
    fn root_in_an_unprivileged_container_may_not_mount() {
        assert!(has_sys_admin("CapPrm:\t0\nCapEff:\t000001ffffffffff\n"));
        assert!(!has_sys_admin("CapEff:\t00000000a80425fb\n"), "the default of Docker");
        assert!(!has_sys_admin(""));
    }
}
