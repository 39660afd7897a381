//! The header `Link`, by which a page of a list names the next one.

use axum::http::header::LINK;
use axum::http::{HeaderValue, Uri};
use axum::response::Response;
pub(crate) use catga_core::page::{LIMIT, LIMIT_MAX, PAGED};
pub use catga_core::{Page, Paged};
use serde::Deserialize;

/// The longest cursor in a `Link`. By default, nginx refuses a response whose headers together exceed 4 KiB.
///
/// A cursor may hold a long text of another user. The rest of the link is the client's own request, and has no limit here.
const CURSOR_BYTES_MAX: usize = 2048;

/// The `next` in the JSON of a [`Paged`].
pub(crate) fn next_in(json: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Next {
        next: Option<String>,
    }
    serde_json::from_slice::<Next>(json).ok()?.next
}

/// Links to the same request with another `after` (RFC 8288). The link is relative, so it holds behind a proxy.
///
/// A link with a long cursor is left out. The body still has `next`.
pub(crate) fn link_next(response: &mut Response, request: &Uri, next: &str) {
    if form_urlencoded::byte_serialize(next.as_bytes()).map(str::len).sum::<usize>()
        > CURSOR_BYTES_MAX
    {
        return;
    }
    let given = form_urlencoded::parse(request.query().unwrap_or_default().as_bytes());
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.extend_pairs(given.filter(|(name, _)| name != "after")).append_pair("after", next);
    let link = format!("<?{}>; rel=\"next\"", query.finish());
    let link = HeaderValue::try_from(link);
    response.headers_mut().insert(LINK, link.expect("an encoded query is visible ASCII"));
}
