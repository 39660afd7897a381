use std::env;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, bail};

use crate::browser::{CHROMIUM, NODE, NODE_CHECK};
use crate::install::{find_or_install, install};
use crate::{KUBERNETES, Missing, rabbitmq, user};

/// A server, and where to find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Program {
    /// The display name of the server.
    pub name: &'static str,
    /// The programs that tests run. They are in one directory.
    pub programs: &'static [&'static str],
    /// The environment variable with that directory.
    pub variable: &'static str,
    /// Directories outside `PATH` where distributions install the programs; `*` is a version.
    pub directories: &'static [&'static str],
    /// The package of Debian and its descendants; empty if it has none.
    pub debian: &'static str,
    /// The packages of conda-forge, separated by blanks; empty if it has none.
    pub conda: &'static str,
}

/// The database PostgreSQL.
pub const POSTGRES: Program = Program {
    name: "PostgreSQL",
    programs: &["postgres", "initdb"],
    variable: "POSTGRES_BIN",
    directories: &["/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/opt/homebrew/bin"],
    debian: "postgresql",
    conda: "postgresql",
};

/// A connection pooler for PostgreSQL.
pub const PGBOUNCER: Program = Program {
    name: "PgBouncer",
    programs: &["pgbouncer"],
    variable: "PGBOUNCER_BIN",
    directories: &["/usr/sbin", "/opt/homebrew/bin"],
    debian: "pgbouncer",
    conda: "",
};

/// The database Redis.
pub const REDIS: Program = Program {
    name: "Redis",
    programs: &["redis-server"],
    variable: "REDIS_BIN",
    directories: &["/opt/homebrew/bin"],
    debian: "redis-server",
    conda: "redis-server",
};

/// The database MongoDB.
pub const MONGODB: Program = Program {
    name: "MongoDB",
    programs: &["mongod"],
    variable: "MONGODB_BIN",
    directories: &["/opt/homebrew/bin"],
    debian: "",
    conda: "mongodb",
};

/// A server of the S3 protocol. Its flags differ between versions.
pub const SEAWEEDFS: Program = Program {
    name: "SeaweedFS",
    programs: &["weed"],
    variable: "SEAWEEDFS_BIN",
    directories: &["/opt/homebrew/bin"],
    debian: "",
    conda: "seaweedfs=4.18",
};

/// The program of OpenSSL, which makes certificates and serves TLS.
pub const OPENSSL: Program = Program {
    name: "OpenSSL",
    programs: &["openssl"],
    variable: "OPENSSL_BIN",
    directories: &["/opt/homebrew/bin"],
    debian: "openssl",
    conda: "openssl",
};

/// An HTTP proxy.
pub const TINYPROXY: Program = Program {
    name: "Tinyproxy",
    programs: &["tinyproxy"],
    variable: "TINYPROXY_BIN",
    directories: &["/opt/homebrew/bin"],
    debian: "tinyproxy-bin",
    conda: "",
};

/// No server: the tool of Prometheus that checks metrics and rules. The package of conda-forge lacks it.
pub const PROMTOOL: Program = Program {
    name: "promtool",
    programs: &["promtool"],
    variable: "PROMTOOL_BIN",
    directories: &["/opt/homebrew/bin"],
    debian: "prometheus",
    conda: "",
};

/// No server: the tool that counts instructions and allocations.
pub const VALGRIND: Program = Program {
    name: "Valgrind",
    programs: &["valgrind"],
    variable: "VALGRIND_BIN",
    directories: &[],
    debian: "valgrind",
    conda: "valgrind",
};

/// No server: the tool that checks the licences and sources of dependencies.
pub const CARGO_DENY: Program = Program {
    name: "cargo-deny",
    programs: &["cargo-deny"],
    variable: "CARGO_DENY_BIN",
    directories: &[],
    debian: "",
    conda: "cargo-deny=0.19",
};

/// No server: the tool that creates a file system of btrfs.
pub const BTRFS: Program = Program {
    name: "btrfs-progs",
    programs: &["mkfs.btrfs"],
    variable: "BTRFS_BIN",
    directories: &["/usr/sbin", "/sbin"],
    debian: "btrfs-progs",
    conda: "",
};

/// No server: the tools that create file systems of ext2 and ext4.
pub const E2FSPROGS: Program = Program {
    name: "e2fsprogs",
    programs: &["mke2fs"],
    variable: "E2FSPROGS_BIN",
    directories: &["/usr/sbin", "/sbin"],
    debian: "e2fsprogs",
    conda: "",
};

/// No server: the tool that creates network namespaces.
pub const IPROUTE: Program = Program {
    name: "iproute2",
    programs: &["ip"],
    variable: "IPROUTE_BIN",
    directories: &["/usr/sbin", "/sbin"],
    debian: "iproute2",
    conda: "",
};

/// Only the tests that need root run these.
pub(crate) const FOR_ROOT: [Program; 3] = [BTRFS, E2FSPROGS, IPROUTE];

/// Their Debian packages work only where root installs them.
pub(crate) const WITH_FIXED_PATHS: [Program; 3] = [CHROMIUM, VALGRIND, rabbitmq::PROGRAM];

/// The servers that `Program::directory` can find. NATS and RabbitMQ have their own lookup.
pub(crate) const ALL: [Program; 8] =
    [OPENSSL, TINYPROXY, POSTGRES, PGBOUNCER, REDIS, MONGODB, SEAWEEDFS, PROMTOOL];

impl Program {
    /// Returns the directory with the programs. Uses the [variable](Self::variable) if it is set. Otherwise searches
    /// `PATH`, the package directories, and an earlier installation by [`install_missing`](crate::install_missing).
    ///
    /// # Errors
    /// When the programs are not found. The error says how to install them.
    pub fn directory(&self) -> Result<PathBuf> {
        if let Some(given) = env::var_os(self.variable).filter(|given| !given.is_empty()) {
            let Some(given) = self.in_directory(Path::new(&given)) else {
                let (variable, programs) = (self.variable, self.programs.join(" and "));
                bail!("{variable} must be the directory of {programs}, and is {}", given.display());
            };
            return Ok(given);
        }
        let path = env::var_os("PATH").unwrap_or_default();
        let known = self.directories.iter().flat_map(|pattern| matching(pattern));
        let private = self.prefix().join("bin");
        let mut places = env::split_paths(&path).chain(known).chain([private]);
        Ok(places.find_map(|place| self.in_directory(&place)).ok_or_else(|| self.missing())?)
    }

    /// Returns the [directory](Self::directory), after installing the programs if they are missing.
    ///
    /// # Errors
    /// When they cannot be installed. The error says what to do.
    pub fn install_if_missing(&self) -> Result<PathBuf> {
        find_or_install(|| self.directory(), || install(self))
    }

    /// The directory of a private installation.
    pub(crate) fn prefix(&self) -> PathBuf {
        let packages = if self.conda.is_empty() { self.debian } else { self.conda };
        private_directory().join(packages.replace([' ', '='], "-"))
    }

    pub(crate) fn missing(&self) -> Missing {
        let Self { name, programs, variable, debian, conda, .. } = self;
        let mut text = format!("{name} is missing: ");
        if !debian.is_empty() {
            text += &format!("install what Debian calls `{debian}`, or ");
        }
        if !conda.is_empty() {
            text += "run `cargo xtask test` with micromamba in the path, or ";
        }
        Missing::noted(format!("{text}set {variable} to the directory of `{}`", programs[0]))
    }

    /// Returns the real directory of the programs, if they are in `place` and can run. Resolves symlinks, because
    /// `PATH` often links to only some of the programs.
    fn in_directory(&self, place: &Path) -> Option<PathBuf> {
        let first = fs::canonicalize(place.join(self.programs[0])).ok()?;
        let directory = first.parent()?;
        let runs = |program: &&str| {
            let mut version = Command::new(directory.join(program));
            let check = match *self {
                NODE => NODE_CHECK,
                KUBERNETES => "--help",
                OPENSSL | SEAWEEDFS => "version",
                TINYPROXY => "-v",
                E2FSPROGS | IPROUTE => "-V",
                _ => "--version",
            };
            version.arg(check).stdin(Stdio::null());
            version.output().is_ok_and(|output| output.status.success())
        };
        self.programs.iter().all(runs).then(|| directory.to_owned())
    }
}

/// The directories that match `pattern`, in which one part has a `*`; the highest version first.
pub(crate) fn matching(pattern: &str) -> Vec<PathBuf> {
    let Some((before, after)) = pattern.split_once('*') else { return vec![pattern.into()] };
    let (parent, prefix) = before.rsplit_once('/').unwrap_or(("", before));
    let after = after.trim_start_matches('/');
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    let mut found: Vec<(u32, PathBuf)> = entries
        .filter_map(|entry| {
            let name = entry.file_name();
            let version = name.to_str()?.strip_prefix(prefix)?.parse().ok()?;
            Some((version, entry.path().join(OsStr::new(after))))
        })
        .collect();
    found.sort();
    found.into_iter().rev().map(|(_, path)| path).collect()
}

/// Returns the directory for installed servers. Root uses `/var/cache`, because PostgreSQL then runs as another user.
pub(crate) fn private_directory() -> PathBuf {
    let cache = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(".cache")));
    match cache {
        Some(cache) if !user::is_root() => cache.join("catga-servers"),
        _ => PathBuf::from("/var/cache/catga-servers"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_version_is_found_first() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["9", "15", "common", "16"] {
            fs::create_dir_all(dir.path().join(name).join("bin")).expect("created");
        }
        let pattern = dir.path().join("*/bin");
        let found = matching(pattern.to_str().expect("Unicode"));
        assert_eq!(found, ["16", "15", "9"].map(|version| dir.path().join(version).join("bin")));
        assert_eq!(matching("/opt/bin"), [PathBuf::from("/opt/bin")]);
        assert!(matching("/no/such/*/bin").is_empty());
    }

    #[test]
    fn a_directory_counts_only_with_all_programs() {
        let missing = Program { programs: &["sh", "no-such-program"], ..POSTGRES };
        assert_eq!(missing.in_directory(Path::new("/bin")), None);
    }
}
