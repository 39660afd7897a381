use std::sync::Arc;

use axum::extract::Request;
use axum::http::HeaderMap;
use axum::response::Response;

use crate::base::middleware::Next;
use crate::response::reply::keep_private;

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

catga_host::debug_fields!(PrincipalReader { .. });

/// Keeps the responses of axum routes to a principal out of shared caches.
pub(crate) async fn private_for_principals(
    reader: PrincipalReader,
    request: Request,
    next: Next,
) -> Response {
    let has_principal = reader.read(request.headers()).is_some();
    let mut response = next.run(request).await;
    if has_principal {
        keep_private(&mut response);
    }
    response
}
