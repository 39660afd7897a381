use std::collections::BTreeSet;

use super::value_hash::omitted_fields;
use crate::secret_fields::with_passwords;
use crate::{Format, Wire};

/// A payload that a type has decoded and encoded again.
#[doc(hidden)]
#[derive(Debug)]
pub struct Reread {
    pub bytes: Vec<u8>,
    /// The fields that `skip_serializing_if` has left out, at any depth.
    pub omitted: BTreeSet<&'static str>,
}

impl Reread {
    /// Reads `payload` as a `T`.
    ///
    /// # Errors
    /// The message of the format.
    pub fn of<F: Format, T: Wire>(payload: &[u8]) -> Result<Self, String> {
        let value = F::decode_stored::<T>(payload).map_err(|error| error.0)?;
        // The result is only compared with `payload`, which has the same passwords.
        with_passwords(|| {
            let mut bytes = Vec::new();
            F::encode(&value, &mut bytes).map_err(|error| error.0)?;
            Ok(Self { bytes, omitted: omitted_fields(&value).unwrap_or_default() })
        })
    }
}
