//! The header `Link`, by which a page of a list names its neighbours.

use axum::http::header::LINK;
use axum::http::{HeaderValue, Uri};
use axum::response::Response;
pub(crate) use catga_vocabulary::page::{LIMIT, LIMIT_MAX};
use catga_vocabulary::page::{PAGED, TWO_WAY_PAGED};
pub use catga_vocabulary::{Page, Paged, TwoWayPaged};
use serde::Deserialize;

/// The most bytes of the cursors in the links. By default, nginx refuses a response whose headers together exceed 4 KiB.
///
/// A cursor may hold a long text of another user. The rest of the link is the client's own request, and has no limit here.
const CURSOR_BYTES_MAX: usize = 2048;

/// True if `schema` is the name of the schema of [`Paged`] or of [`TwoWayPaged`].
pub(crate) fn is_page(schema: &str) -> bool {
    schema == PAGED || schema == TWO_WAY_PAGED
}

/// The cursors of a page.
#[derive(Deserialize)]
pub(crate) struct Cursors {
    pub(crate) next: Option<String>,
    pub(crate) previous: Option<String>,
}

impl Cursors {
    /// Reads the JSON of a page. The cursors follow the items, which need not be parsed: no text has a bare quote.
    pub(crate) fn of(json: &[u8]) -> Option<Self> {
        const NEXT: &[u8] = br#""next":"#;
        let start = json.windows(NEXT.len()).rposition(|bytes| bytes == NEXT)?;
        serde_json::from_slice(&[b"{".as_slice(), &json[start..]].concat()).ok()
    }

    /// Links to the same request with another `after` (RFC 8288). A link is relative, so it holds behind a proxy.
    ///
    /// A link with a long cursor is left out. The body still has the cursor.
    pub(crate) fn link(&self, response: &mut Response, request: &Uri) {
        let mut bytes = 0;
        for (relation, cursor) in [("next", &self.next), ("prev", &self.previous)] {
            let Some(cursor) = cursor else { continue };
            bytes +=
                form_urlencoded::byte_serialize(cursor.as_bytes()).map(str::len).sum::<usize>();
            if bytes > CURSOR_BYTES_MAX {
                return;
            }
            let given = form_urlencoded::parse(request.query().unwrap_or_default().as_bytes());
            let mut query = form_urlencoded::Serializer::new(String::new());
            query.extend_pairs(given.filter(|(name, _)| name != "after"));
            query.append_pair("after", cursor);
            let link = HeaderValue::try_from(format!("<?{}>; rel=\"{relation}\"", query.finish()));
            response.headers_mut().append(LINK, link.expect("an encoded query is visible ASCII"));
        }
    }
}
