use catga_tape::StoreError;
use catga_tape::adapter::check_app_name;

const APP_MAX: usize = 64;

/// The names of an application's collections.
#[derive(Clone, Debug)]
pub(super) struct Names {
    /// The beginning of all names.
    pub(super) prefix: String,
}

impl Names {
    /// # Errors
    /// When `app` is not a valid name.
    pub(super) fn new(app: &str) -> Result<Self, StoreError> {
        check_app_name(app, APP_MAX, "collections of MongoDB")?;
        Ok(Self { prefix: format!("catga_{app}.") })
    }

    /// The collection with the pointer.
    pub(super) fn pointer(&self) -> String {
        format!("{}pointer", self.prefix)
    }

    /// The collection with the records of `incarnation`.
    pub(super) fn tape(&self, incarnation: u64) -> String {
        format!("{}tape_{incarnation:x}", self.prefix)
    }
}
