use std::fmt;
use std::sync::Arc;

use axum::http::HeaderMap;

type Read = dyn Fn(&HeaderMap) -> Option<String> + Send + Sync;

/// Determines the principal of a request from its headers.
#[derive(Clone)]
pub(crate) struct PrincipalReader(Arc<Read>);

impl PrincipalReader {
    pub(crate) fn new(read: impl Fn(&HeaderMap) -> Option<String> + Send + Sync + 'static) -> Self {
        Self(Arc::new(read))
    }

    /// The principal; none if the headers have none.
    pub(crate) fn read(&self, headers: &HeaderMap) -> Option<Arc<str>> {
        (self.0)(headers).map(Arc::from)
    }
}

impl fmt::Debug for PrincipalReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrincipalReader")
    }
}
