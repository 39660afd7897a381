use std::io;
use std::path::{Path, PathBuf};

use catga_host::without_mark;

use super::{Host, Parameters};

/// The source of the password. It has no `Debug`.
pub(crate) enum Passwords {
    Given(Vec<u8>),
    /// A password file (<https://www.postgresql.org/docs/current/libpq-pgpass.html>).
    File {
        path: PathBuf,
        database: String,
        user: String,
    },
    None,
}

impl Passwords {
    pub(super) fn new(given: &Parameters, user: &str, database: &str) -> Result<Self, String> {
        let file = given.path("passfile")?.or_else(|| given.in_home(".pgpass"));
        Ok(match (given.bytes("password"), file) {
            (Some(password), _) => Self::Given(password.to_vec()),
            (None, Some(path)) => Self::File { path, database: database.into(), user: user.into() },
            (None, None) => Self::None,
        })
    }

    /// The password for `host`. The file is read for each connection, so a password in it may change. Blocks.
    ///
    /// # Errors
    /// Why there is none. That matters only if the server asks for one.
    pub(crate) fn of(&self, host: &Host) -> Result<Vec<u8>, String> {
        match self {
            Self::Given(password) => Ok(password.clone()),
            Self::File { path, database, user } => {
                let key = [host.in_password_file(), &host.port.to_string(), database, user];
                let found = read(path).and_then(|file| {
                    find(&file, key).ok_or_else(|| io::Error::other("no line matches"))
                });
                found.map_err(|why| format!("password missing; {}: {why}", path.display()))
            }
            Self::None => Err("password missing".to_owned()),
        }
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let file = path.metadata()?;
    if !file.is_file() {
        return Err(io::Error::other("it is not a plain file"));
    }
    #[cfg(unix)]
    if std::os::unix::fs::MetadataExt::mode(&file) & 0o077 != 0 {
        return Err(io::Error::other("other users have access to it: run `chmod 600`"));
    }
    std::fs::read(path)
}

/// The password of the first line `host:port:database:user:password` that matches `key`.
pub(super) fn find(file: &[u8], key: [&str; 4]) -> Option<Vec<u8>> {
    let lines = without_mark(file).split(|byte| b"\r\n".contains(byte));
    lines.filter(|line| !line.starts_with(b"#")).find_map(|mut line| {
        for wanted in key {
            let is_any = line.starts_with(b"*:");
            let (field, rest) = field(line);
            if !is_any && field != wanted.as_bytes() {
                return None;
            }
            line = rest?;
        }
        Some(field(line).0)
    })
}

/// The first field without its escapes, and what follows its `:`.
fn field(line: &[u8]) -> (Vec<u8>, Option<&[u8]>) {
    let mut field = Vec::new();
    let mut bytes = line.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b':' => return (field, Some(bytes.as_slice())),
            b'\\' => field.push(*bytes.next().unwrap_or(byte)),
            _ => field.push(*byte),
        }
    }
    (field, None)
}
