use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use crate::{StoreError, WriteError};

/// Checks that the name of an application needs no escapes. `what` is what it names, such as "keys of Redis".
///
/// # Errors
/// When `app` is empty, is longer than `bytes_max`, or has other characters than letters, digits, `_` and `-`.
pub fn check_app_name(app: &str, bytes_max: usize, what: &str) -> Result<(), StoreError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    if (1..=bytes_max).contains(&app.len()) && app.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(StoreError::Unusable(format!(
        "the application {app:?} cannot name {what}: set Catga__App to 1 to {bytes_max} letters, digits, `_` and `-`"
    )))
}

/// Checks the version of the layout that was `found` in `store`.
///
/// # Errors
/// When it is later than the `known` one.
pub fn check_format<T: Ord + Display>(
    store: &dyn Display,
    found: T,
    known: T,
) -> Result<(), StoreError> {
    if found <= known {
        return Ok(());
    }
    Err(StoreError::Unusable(format!(
        "the journal in {store} was written by a newer Catga (format {found}, this build reads {known}): nothing was \
         changed"
    )))
}

/// Checks the records of a write.
///
/// # Errors
/// When one has more than `bytes_max` bytes.
pub fn check_record_sizes(records: &[Bytes], bytes_max: usize) -> Result<(), WriteError> {
    let Some(bytes) = records.iter().map(Bytes::len).find(|len| *len > bytes_max) else {
        return Ok(());
    };
    let why = format!("a record has {bytes} bytes, the limit is {bytes_max}");
    Err(WriteError::Rejected(StoreError::Unusable(why)))
}

/// Remembers whether a connection to a server has succeeded. A later refusal may be part of a failover.
#[derive(Debug, Default)]
pub struct FirstContact(AtomicBool);

impl FirstContact {
    /// Notes the result of an attempt to connect, and returns it.
    ///
    /// # Errors
    /// That of `connected`. After the first success, [`StoreError::Unusable`] becomes [`StoreError::Unavailable`].
    pub fn note<T>(&self, connected: Result<T, StoreError>) -> Result<T, StoreError> {
        let had_connected = self.0.fetch_or(connected.is_ok(), Ordering::Relaxed);
        connected.map_err(|error| match error {
            StoreError::Unusable(why) if had_connected => StoreError::Unavailable(why),
            error => error,
        })
    }
}
