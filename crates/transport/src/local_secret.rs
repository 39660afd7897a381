use std::env;
use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use catga_host::Host;
use rustix::fs::{Access, access};

use crate::Secret;

const FILE: &str = "secret";

const FILE_MODE: u32 = 0o600;
const DIR_MODE: u32 = 0o700;

/// The permissions that other users must not have: any access to the file, and write access to its directory,
/// with which they could replace the file. systemd sets the mode of a `StateDirectory=` to 755 at each start.
const FORBIDDEN_FILE_MODE: u32 = 0o077;
const FORBIDDEN_DIR_MODE: u32 = 0o022;

/// The number of random 64-bit words in a new secret.
const WORDS: usize = 4;

const BYTES_MAX: u64 = 4 << 10;

/// A secret in a file that only one user can read. It authenticates the nodes that this user runs on this
/// machine if no other secret is configured.
///
/// The file is in `$XDG_STATE_HOME/catga` or `~/.local/state/catga`. The first node that needs it creates it in
/// the first of these directories that is writable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalSecret {
    dirs: Vec<PathBuf>,
}

/// Why the local secret cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}, or set CLUSTER_SECRET to the same value on all nodes")]
pub struct LocalSecretError(String);

impl LocalSecret {
    /// The local secret of the user that runs this process.
    pub fn of_user() -> Self {
        Self::of(env::var_os("XDG_STATE_HOME").map(PathBuf::from), env::home_dir())
    }

    fn of(state: Option<PathBuf>, home: Option<PathBuf>) -> Self {
        let of_home = home.map(|home| home.join(".local/state"));
        // The XDG Base Directory Specification says to ignore relative paths.
        let dirs = [state, of_home].into_iter().flatten().filter(|dir| dir.is_absolute());
        Self { dirs: dirs.map(|dir| dir.join("catga")).collect() }
    }

    /// Reads the secret, if the file exists.
    ///
    /// # Errors
    /// When other users have access to the file, or it contains no valid secret.
    pub fn find(&self) -> Result<Option<Secret>, LocalSecretError> {
        self.dirs.iter().find_map(|dir| read(dir).transpose()).transpose()
    }

    /// Reads the secret, or creates it if there is none. Concurrent processes get the same one.
    ///
    /// # Errors
    /// As for [`find`](Self::find), and when no directory is writable.
    pub fn find_or_create(&self, host: &dyn Host) -> Result<Secret, LocalSecretError> {
        if let Some(secret) = self.find()? {
            return Ok(secret);
        }
        let mut tried = Vec::new();
        for dir in &self.dirs {
            match create(dir, host) {
                Ok(()) => {
                    tracing::info!(dir = %dir.display(), "created the secret that the nodes of this user share");
                    if let Some(secret) = read(dir)? {
                        return Ok(secret);
                    }
                    tried.push(format!("{} was removed concurrently", dir.join(FILE).display()));
                }
                Err(error) => tried.push(format!("{}: {error}", dir.display())),
            }
        }
        Err(cannot_create(&tried))
    }

    /// Checks that a node could read or create the secret. Changes nothing.
    ///
    /// # Errors
    /// When the file is invalid or not private, or there is none and no directory is writable.
    pub fn check(&self) -> Result<(), LocalSecretError> {
        if self.find()?.is_some() {
            return Ok(());
        }
        let mut tried = Vec::new();
        for dir in &self.dirs {
            let existing = dir.ancestors().find(|part| part.symlink_metadata().is_ok());
            // The trailing dot makes the check fail for anything but a directory.
            match access(existing.unwrap_or(dir).join("."), Access::WRITE_OK | Access::EXEC_OK) {
                Ok(()) => return Ok(()),
                Err(error) => tried.push(format!("{}: {error}", dir.display())),
            }
        }
        Err(cannot_create(&tried))
    }
}

fn cannot_create(tried: &[String]) -> LocalSecretError {
    let tried = if tried.is_empty() {
        "the user has no home directory".to_owned()
    } else {
        tried.join("; ")
    };
    LocalSecretError(format!(
        "CLUSTER_SECRET is not set, and the file for a generated secret cannot be created ({tried}): set \
         XDG_STATE_HOME to a directory where this user can write"
    ))
}

/// Reads the secret in `dir`, or returns `None` if this user cannot open the file.
fn read(dir: &Path) -> Result<Option<Secret>, LocalSecretError> {
    let path = dir.join(FILE);
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) => {
            tracing::debug!(path = %path.display(), %error, "cannot open the file of the local secret");
            return Ok(None);
        }
    };
    let unreadable = |error: io::Error| {
        LocalSecretError(format!("cannot read {} ({error}): repair it", path.display()))
    };
    check_private(&path, (FILE_MODE, FORBIDDEN_FILE_MODE), &file.metadata().map_err(unreadable)?)?;
    check_private(dir, (DIR_MODE, FORBIDDEN_DIR_MODE), &fs::metadata(dir).map_err(unreadable)?)?;
    let mut text = String::new();
    file.take(BYTES_MAX).read_to_string(&mut text).map_err(unreadable)?;
    let secret = Secret::new(text.trim()).map_err(|_| {
        let path = path.display();
        LocalSecretError(format!(
            "{path} contains less than the 16 bytes of a secret: stop all nodes of this user and remove the file"
        ))
    })?;
    Ok(Some(secret))
}

/// Checks that `path` belongs to the user of this process and that its mode has no bit of `forbidden`. The
/// error recommends `mode`.
fn check_private(
    path: &Path,
    (mode, forbidden): (u32, u32),
    metadata: &Metadata,
) -> Result<(), LocalSecretError> {
    let path = path.display();
    let user = rustix::process::geteuid().as_raw();
    if metadata.uid() != user {
        let owner = metadata.uid();
        return Err(LocalSecretError(format!(
            "{path} belongs to user {owner}, and this node runs as user {user}: run it as user {owner}"
        )));
    }
    if metadata.mode() & forbidden != 0 {
        let actual = metadata.mode() & 0o777;
        return Err(LocalSecretError(format!(
            "other users have access to {path}, whose mode is {actual:o}: run `chmod {mode:o} {path}`"
        )));
    }
    Ok(())
}

/// Creates the secret in `dir` atomically, unless the file exists.
fn create(dir: &Path, host: &dyn Host) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(DIR_MODE).create(dir)?;
    let temporary = dir.join(format!("{FILE}.{:016x}", host.random()));
    let written = write(&temporary, host);
    // Unlike a rename, a hard link does not replace the file of a concurrent process.
    let linked = written.and_then(|()| match fs::hard_link(&temporary, dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    });
    // The file does not exist if writing it failed.
    let _ = fs::remove_file(&temporary);
    linked?;
    File::open(dir)?.sync_all()?;
    // The parent directories up to `.local` may be new too. This user may not be able to open them.
    for parent in dir.ancestors().skip(1).take(3) {
        let _ = File::open(parent).and_then(|parent| parent.sync_all());
    }
    Ok(())
}

fn write(path: &Path, host: &dyn Host) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(FILE_MODE).open(path)?;
    let secret: String = (0..WORDS).map(|_| format!("{:016x}", host.random())).collect();
    writeln!(file, "{secret}")?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::sync::Barrier;
    use std::thread;

    use catga_virtual_host::VirtualHost;
    use tempfile::{TempDir, tempdir};

    use super::*;

    fn at(dirs: &[&Path]) -> LocalSecret {
        LocalSecret { dirs: dirs.iter().map(|dir| dir.to_path_buf()).collect() }
    }

    fn dir() -> TempDir {
        tempdir().expect("a directory")
    }

    fn written(dir: &Path) -> String {
        fs::read_to_string(dir.join(FILE)).expect("an existing file")
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).expect("an existing file").mode() & 0o777
    }

    #[test]
    fn the_file_is_in_the_state_directory_of_the_user() {
        let dirs = |state: Option<&str>, home: Option<&str>| {
            let secret = LocalSecret::of(state.map(Into::into), home.map(Into::into));
            secret.dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>()
        };
        let of_home = "/home/ann/.local/state/catga";
        assert_eq!(dirs(Some("/state"), Some("/home/ann")), ["/state/catga", of_home]);
        for relative in [None, Some(""), Some("state")] {
            assert_eq!(dirs(relative, Some("/home/ann")), [of_home]);
        }
        assert_eq!(dirs(None, Some("")), [""; 0]);
    }

    #[tokio::test]
    async fn concurrent_processes_create_the_same_secret() {
        const PROCESSES: u64 = 8;
        let home = dir();
        let state = home.path().join("state/catga");
        let secret = at(&[&state]);
        let start = Barrier::new(PROCESSES as usize);
        let hosts: Vec<_> = (0..PROCESSES).map(VirtualHost::new).collect();
        let created = thread::scope(|scope| {
            let create = |host| {
                let secret = &secret;
                let start = &start;
                scope.spawn(move || {
                    start.wait();
                    secret.find_or_create(host).expect("a writable directory")
                })
            };
            let threads: Vec<_> = hosts.iter().map(|host| create(&**host)).collect();
            threads.into_iter().map(|thread| thread.join().expect("no panic")).collect::<Vec<_>>()
        });
        let kept = Secret::new(written(&state).trim()).expect("a long secret");
        assert!(created.iter().all(|created| created.is(&kept)));
        assert_eq!(written(&state).len(), 2 * 8 * WORDS + 1);
        assert_eq!((mode(&state), mode(&state.join(FILE))), (DIR_MODE, FILE_MODE));
        let left: Vec<_> = fs::read_dir(&state).expect("an existing file").collect();
        assert_eq!(left.len(), 1, "{left:?}");
    }

    #[tokio::test]
    async fn it_is_created_in_a_writable_directory_or_the_error_explains_the_fix() {
        let home = dir();
        let host = VirtualHost::new(1);
        let file = home.path().join("file");
        fs::write(&file, "").expect("written");
        let no_dir = file.join("catga");
        let state = home.path().join("state/catga");
        let made = at(&[&no_dir, &state]).find_or_create(&*host).expect("a writable directory");
        assert!(made.is(&Secret::new(written(&state).trim()).expect("long enough")));
        // Another process may have another first directory.
        let found = at(&[&home.path().join("catga"), &state]).find_or_create(&*host);
        assert!(found.expect("an existing file").is(&made));

        let error =
            at(&[&no_dir]).find_or_create(&*host).expect_err("no writable directory").to_string();
        for part in [&*no_dir.to_string_lossy(), "set CLUSTER_SECRET", "XDG_STATE_HOME"] {
            assert!(error.contains(part), "{error}");
        }
        assert!(at(&[]).find_or_create(&*host).is_err_and(|error| error.0.contains("no home")));
    }

    #[tokio::test]
    async fn a_secret_that_other_users_can_access_is_rejected() {
        let home = dir();
        let host = VirtualHost::new(1);
        let state = home.path().join("catga");
        let secret = at(&[&state]);
        let file = state.join(FILE);
        secret.find_or_create(&*host).expect("a writable directory");
        let rejected = |part: &str| {
            let error =
                secret.find_or_create(&*host).expect_err("other users have access").to_string();
            assert!(error.contains(part) && error.contains("CLUSTER_SECRET"), "{error}");
        };
        for (path, mode, required) in [(&file, 0o640, FILE_MODE), (&state, 0o775, DIR_MODE)] {
            let set = |mode| fs::set_permissions(path, fs::Permissions::from_mode(mode));
            set(mode).expect("a file of this user");
            rejected(&format!("mode is {mode:o}: run `chmod {required:o} {}`", path.display()));
            set(required).expect("a file of this user");
        }
        fs::set_permissions(&state, fs::Permissions::from_mode(0o755))
            .expect("a file of this user");
        secret.find_or_create(&*host).expect("other users can only list the directory");
        fs::write(&file, "short\n").expect("a file of this user");
        rejected("less than the 16 bytes");
    }
}
