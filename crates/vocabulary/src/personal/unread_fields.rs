//! Keeps a release from decrypting a value in part. Only the catalog knows which fields another release has stored, and
//! only the decrypted text shows whether it has one of them.

use std::any::type_name;
use std::sync::Arc;

use crate::{Fault, FaultCode, Format, Shape, Wire};

/// The paths of the fields that stored events have, and that this release would drop, such as `address.floor`.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct UnreadFields(Option<Arc<[String]>>);

impl UnreadFields {
    pub fn new(paths: Vec<String>) -> Self {
        Self((!paths.is_empty()).then(|| paths.into()))
    }

    /// Fails if `T` would drop a value that the decrypted `text` has in one of these fields.
    pub fn check<F: Format, T: Wire>(&self, text: &[u8]) -> Result<(), Fault> {
        let Some(paths) = &self.0 else { return Ok(()) };
        // Where the value was within its event is not known here.
        let is_unread = |inner: &str| {
            paths
                .iter()
                .any(|path| path.strip_suffix(inner).is_some_and(|outer| outer.ends_with('.')))
        };
        let Some(path) = Shape::of::<F, T>().first_unread::<F>(text, &is_unread) else {
            return Ok(());
        };
        let message = format!(
            "personal data has a value in `{path}`, which `{}` would drop; run a release that reads it, or if the \
             value is not needed, add its path within the event to `#[event(retired = […])]`",
            type_name::<T>()
        );
        Err(Fault::new(FaultCode::UpgradePending, message))
    }
}
