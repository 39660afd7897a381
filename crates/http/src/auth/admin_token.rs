use std::fmt;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use axum::http::HeaderMap;
use catga_runtime::Node;
use sha2::{Digest, Sha256};

use crate::auth::callers::bearer;

/// The name of the token file in a data directory.
const FILE: &str = "admin-token";

const TOKEN_BYTES_MIN: usize = 16;

const RANDOM_BYTES: usize = 32;

/// The token that authenticates operators. Only its hash is kept in memory.
#[derive(Clone)]
pub struct AdminToken([u8; 32]);

/// Why an admin token cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminTokenError {
    /// It is too short to be safe.
    #[error("the admin token (ADMIN_TOKEN) has {0} bytes, and needs at least {TOKEN_BYTES_MIN}")]
    TooShort(usize),
    /// The file of the token cannot be read or created.
    #[error("cannot use the admin token file {path}: {source}", path = path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

impl AdminToken {
    /// Uses `token`, trimmed of surrounding white space.
    ///
    /// # Errors
    /// When it is shorter than 16 bytes.
    pub fn new(token: &str) -> Result<Self, AdminTokenError> {
        let token = token.trim();
        match token.len() {
            short @ 0..TOKEN_BYTES_MIN => Err(AdminTokenError::TooShort(short)),
            _ => Ok(Self(Sha256::digest(token).into())),
        }
    }

    /// Reads the token from the file at `path`. If there is no such file, it is created with a random
    /// token, and only the user that runs the node may read it. Any user who may read the file is an
    /// operator.
    ///
    /// # Errors
    /// When the file cannot be read or made, or holds less than 16 bytes.
    pub fn kept_in(path: impl AsRef<Path>) -> Result<Self, AdminTokenError> {
        let path = path.as_ref();
        let failed = |source| AdminTokenError::File { path: path.to_owned(), source };
        match catga_host::read_text(path) {
            Ok(token) => Self::new(&token),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let token = create_file(path).map_err(failed)?;
                Self::new(&token)
            }
            Err(error) => Err(failed(error)),
        }
    }

    /// Loads the token from the file `admin-token` in the node's data directory, using [`kept_in`](Self::kept_in).
    /// Returns None if the node has no data directory. If the file cannot be used, such as on a full disk, this logs a
    /// warning and returns None, so the node serves without operator routes.
    pub fn of_node(node: &Node) -> Option<Self> {
        let path = node.data_dir()?.join(FILE);
        let warn = |error: &AdminTokenError| match error {
            AdminTokenError::TooShort(bytes) => tracing::warn!(
                "there are no operator routes: {} has only {bytes} bytes. Remove it and restart the node, which \
                 creates a new token",
                path.display()
            ),
            _ => tracing::warn!(%error, "there are no operator routes"),
        };
        Self::kept_in(&path).inspect_err(warn).ok()
    }

    /// Checks the `Authorization` header of a request.
    ///
    /// # Errors
    /// Why the request is not authorized.
    pub(crate) fn verify(&self, headers: &HeaderMap) -> Result<(), &'static str> {
        match bearer(headers) {
            Some(given) if self.matches(given) => Ok(()),
            Some(_) => Err("the token is not the admin token of this node"),
            None => Err(
                "only operators may do this: send the node's admin token as `Authorization: Bearer …`",
            ),
        }
    }

    /// Compares hashes, so timing reveals nothing: a client cannot choose a hash.
    fn matches(&self, given: &str) -> bool {
        <[u8; 32]>::from(Sha256::digest(given)) == self.0
    }
}

/// Writes a new random token to `path`. A crash leaves the whole file or none.
fn create_file(path: &Path) -> io::Result<String> {
    let mut random = [0; RANDOM_BYTES];
    getrandom::fill(&mut random).map_err(io::Error::other)?;
    let token = hex::encode(random);
    if let Some(dir) = path.parent() {
        // It may become the data directory.
        catga_host::Disk::create_private_dir(dir)?;
    }
    let unfinished = path.with_extension("new");
    // A crash may have left this file behind, with unknown permissions.
    if let Err(error) = std::fs::remove_file(&unfinished)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }
    let mut options = std::fs::OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.open(&unfinished)?;
    writeln!(file, "{token}")?;
    file.sync_all()?;
    std::fs::rename(&unfinished, path)?;
    Ok(token)
}

impl fmt::Debug for AdminToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AdminToken")
    }
}
