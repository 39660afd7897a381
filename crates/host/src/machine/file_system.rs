use std::fs;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use super::{MachineCheck, Severity, existing};

const IN_MEMORY: [&str; 3] = ["tmpfs", "ramfs", "rootfs"];

/// A line of `/proc/self/mountinfo` (proc_pid_mountinfo(5)).
#[derive(Debug, PartialEq, Eq)]
struct Mount {
    at: PathBuf,
    kind: String,
    is_read_only: bool,
}

pub(super) fn check(dir: &Path) -> MachineCheck {
    let there = existing(dir);
    if !there.is_dir() {
        let found = format!("{} is a file, not a directory", there.display());
        return MachineCheck::new("file system", Severity::Error, found);
    }
    let mount = mount_of(&there, &mounts());
    let writable = access(&there, Access::WRITE_OK | Access::EXEC_OK);
    let (severity, found) = match (writable, mount) {
        (Err(error), _) => {
            let why = "the user of the node must be able to write there";
            (Severity::Error, format!("cannot write to {}: {error}: {why}", there.display()))
        }
        (Ok(()), Some(mount)) => evaluate(&mount),
        (Ok(()), None) => (Severity::Good, format!("{} is writable", there.display())),
    };
    MachineCheck::new("file system", severity, found)
}

/// True if `dir`, or the part of it that exists, is on a file system in memory.
pub(crate) fn is_in_memory(dir: &Path) -> bool {
    mount_of(&existing(dir), &mounts()).is_some_and(|mount| IN_MEMORY.contains(&&*mount.kind))
}

/// The mount point above `dir` that `/etc/fstab` lists, and at which nothing is mounted.
pub(crate) fn unmounted_volume(dir: &Path) -> Option<PathBuf> {
    let table = fs::read_to_string("/etc/fstab").ok()?;
    unmounted_in(&existing(dir), &table, &mounts())
}

fn unmounted_in(dir: &Path, table: &str, mounts: &str) -> Option<PathBuf> {
    let mounted_at = mount_of(dir, mounts)?.at;
    let entries = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    entries
        .filter_map(|entry| entry.split_whitespace().nth(1))
        .map(|field| PathBuf::from(unescaped(field)))
        .filter(|at| at.is_absolute())
        .map(|at| at.canonicalize().unwrap_or(at))
        .find(|at| dir.starts_with(at) && !mounted_at.starts_with(at))
}

/// Empty on other systems than Linux.
fn mounts() -> String {
    fs::read_to_string("/proc/self/mountinfo").unwrap_or_default()
}

fn evaluate(mount: &Mount) -> (Severity, String) {
    let Mount { at, kind, is_read_only } = mount;
    let on = format!("{kind}, mounted at {}", at.display());
    let warning = match kind.as_str() {
        _ if *is_read_only => return (Severity::Error, format!("{on}, is read-only")),
        _ if IN_MEMORY.contains(&&**kind) => "the data is lost when the machine restarts",
        "overlay" | "aufs" => "the data is lost with the container: mount a volume",
        _ if ["nfs", "cifs", "smb", "9p", "fuse"]
            .iter()
            .any(|network| kind.starts_with(network)) =>
        {
            "every command waits for the network, and the node stops when it fails: use a local disk"
        }
        _ => return (Severity::Good, on),
    };
    (Severity::Warning, format!("{on}: {warning}"))
}

/// The mount that contains the existing directory `dir`.
fn mount_of(dir: &Path, mounts: &str) -> Option<Mount> {
    let mounts = mounts.lines().filter_map(read);
    // The later of two mounts at one path hides the other.
    mounts
        .filter(|mount| dir.starts_with(&mount.at))
        .max_by_key(|mount| mount.at.components().count())
}

fn read(line: &str) -> Option<Mount> {
    let (mount, file_system) = line.split_once(" - ")?;
    let mut fields = mount.split(' ').skip(4);
    let at = fields.next()?;
    let options = fields.next()?;
    let mut file_system = file_system.split(' ');
    let kind = file_system.next()?;
    let _source = file_system.next()?;
    let super_options = file_system.next()?;
    let is_read_only = |options: &str| options.split(',').any(|option| option == "ro");
    Some(Mount {
        at: unescaped(at).into(),
        kind: kind.to_owned(),
        is_read_only: is_read_only(options) || is_read_only(super_options),
    })
}

/// Undoes the octal escapes of the kernel.
fn unescaped(path: &str) -> String {
    let path = path.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n");
    path.replace("\\134", "\\")
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "\
22 1 0:21 / / rw,relatime shared:1 - overlay overlay rw,lowerdir=/a
23 22 8:1 / /data rw,relatime - ext4 /dev/sda1 rw
24 22 8:2 / /the\\040disk ro,relatime shared:2 master:3 - xfs /dev/sdb1 rw
25 22 0:30 / /run rw - tmpfs tmpfs rw,size=1k
26 22 0:31 / /run/old rw - ext4 /dev/sdc1 rw
27 22 0:32 / /run/old rw - nfs4 server:/ rw";

    #[test]
    fn the_file_system_of_a_directory_is_checked() {
        let evaluated = |dir| evaluate(&mount_of(Path::new(dir), MOUNTS).expect("a mount"));
        assert_eq!(evaluated("/data/node1"), (Severity::Good, "ext4, mounted at /data".to_owned()));
        for (dir, severity, part) in [
            (
                "/database",
                Severity::Warning,
                "overlay, mounted at /: the data is lost with the container",
            ),
            ("/run", Severity::Warning, "when the machine restarts"),
            ("/run/old/x", Severity::Warning, "nfs4"),
            ("/the disk", Severity::Error, "read-only"),
        ] {
            let (found, text) = evaluated(dir);
            assert!(found == severity && text.contains(part), "{dir}: {text}");
        }
    }

    #[test]
    fn a_listed_volume_without_a_mount_is_found() {
        let table = "\
UUID=1 / ext4 defaults 0 1
/dev/sda1\t/data/ ext4 defaults
 #nas:/old /former nfs defaults
/swapfile none swap sw
nas:/backups /data/our\\040backups nfs nofail";
        let unmounted = |dir, mounts| unmounted_in(Path::new(dir), table, mounts);
        for dir in ["/data/our backups", "/data/our backups/shop"] {
            assert_eq!(unmounted(dir, MOUNTS), Some("/data/our backups".into()));
            assert_eq!(unmounted(dir, ""), None, "the mounts are not known");
        }
        for dir in ["/", "/data", "/data/our backups 2", "/former", "/run/old"] {
            assert_eq!(unmounted(dir, MOUNTS), None, "{dir}");
        }
    }

    #[test]
    fn a_file_in_place_of_the_directory_is_an_error() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let found = check(&file.path().join("data"));
        assert!(found.severity == Severity::Error && found.found.contains("a file"), "{found}");
    }

    #[test]
    fn the_mount_of_the_current_directory_is_found() {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        assert_eq!(mount_of(&existing(Path::new(".")), &mounts).is_some(), !mounts.is_empty());
    }
}
