use std::ops::Range;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use catga_host::{BoxFuture, File};

/// Named byte strings outside of any node, such as a directory or a bucket. Backups are stored there.
///
/// A name is a relative path, such as `pieces/a`. Calls may block, like those of [`Files`](catga_host::Files), so they
/// belong on a background thread. That thread may have no runtime for I/O.
///
/// # Contract
/// 1. A write is atomic: a reader gets the former object or the new one.
/// 2. A write or a deletion that has succeeded is durable, and each later read and list shows it. One that has failed
///    may have happened.
/// 3. [`create`](Self::create) never replaces an object. Of concurrent calls with one name, at most one succeeds. A
///    store that repeats requests may answer [`ObjectError::Exists`] for the caller's own object.
/// 4. [`ObjectError::NotFound`] means that the store works and lacks the object.
pub trait Objects: fmt::Debug + Send + Sync + 'static {
    /// Creates or replaces an object.
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>>;

    /// Creates an object, or fails with [`ObjectError::Exists`].
    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>>;

    /// As [`put`](Self::put), for a file that may be large. By default it is read into memory.
    fn upload<'a>(
        &'a self,
        name: &'a str,
        file: Arc<dyn File>,
    ) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(async move {
            let mut bytes = vec![0; file.len()? as usize];
            file.read_at(&mut bytes, 0)?;
            self.put(name, bytes.into()).await
        })
    }

    /// Reads an object, or a range that lies within it and is not empty.
    ///
    /// # Errors
    /// When it is missing, or the store fails.
    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, ObjectError>;

    /// The size of an object in bytes.
    ///
    /// # Errors
    /// When it is missing, or the store fails.
    fn length(&self, name: &str) -> Result<u64, ObjectError>;

    /// The sorted names of the objects and folders directly in `dir`, without that prefix. The top is `""`. A missing
    /// folder is empty.
    ///
    /// # Errors
    /// When the store fails.
    fn list(&self, dir: &str) -> Result<Vec<String>, ObjectError>;

    /// Deletes an object, if it exists.
    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), ObjectError>>;
}

/// The reason why a call of [`Objects`] has failed. Each text is a whole message.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ObjectError {
    /// The object does not exist.
    #[error("it does not exist")]
    NotFound,
    /// The name is taken.
    #[error("it exists already")]
    Exists,
    /// The credentials are wrong, or lack a permission.
    #[error("{0}")]
    Denied(String),
    /// The bucket does not exist.
    #[error("{0}")]
    NoBucket(String),
    /// The store does not answer. A later call may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The store lacks something that the contract needs.
    #[error("{0}")]
    Unsupported(String),
    /// Any other failure.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<ObjectError> for io::Error {
    fn from(error: ObjectError) -> Self {
        let kind = match error {
            ObjectError::Io(error) => return error,
            ObjectError::NotFound => io::ErrorKind::NotFound,
            ObjectError::Exists => io::ErrorKind::AlreadyExists,
            ObjectError::Denied(_) => io::ErrorKind::PermissionDenied,
            ObjectError::NoBucket(_) => io::ErrorKind::InvalidInput,
            ObjectError::Unavailable(_) => io::ErrorKind::NotConnected,
            ObjectError::Unsupported(_) => io::ErrorKind::Unsupported,
        };
        Self::new(kind, error)
    }
}
