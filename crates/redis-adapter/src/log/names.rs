use catga_tape::StoreError;
use catga_tape::adapter::check_app_name;

const APP_MAX: usize = 64;

/// The names of an application's keys. The braces make them one hash tag, for proxies that spread keys over servers.
#[derive(Clone, Debug)]
pub(super) struct Names {
    /// The beginning of all keys.
    pub(super) prefix: String,
}

impl Names {
    /// # Errors
    /// When `app` is not a valid name.
    pub(super) fn new(app: &str) -> Result<Self, StoreError> {
        check_app_name(app, APP_MAX, "keys of Redis")?;
        Ok(Self { prefix: format!("catga:{{{app}}}:") })
    }

    /// The hash with the pointer.
    pub(super) fn pointer(&self) -> String {
        format!("{}pointer", self.prefix)
    }

    /// The stream with the records of `incarnation`.
    pub(super) fn tape(&self, incarnation: u64) -> String {
        format!("{}tape:{incarnation:x}", self.prefix)
    }
}
