//! CORS: parses the allowed origins, and answers their browsers.

use std::str::FromStr;
use std::time::Duration;

use axum::Router;
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ALLOW, ETAG, LINK, LOCATION,
    RETRY_AFTER, WWW_AUTHENTICATE,
};
use axum::http::{HeaderName, HeaderValue, Method, Uri};
use axum::response::Response;
use tower_http::cors::{AllowHeaders, AllowOrigin, CorsLayer};

use crate::ServeError;
use crate::base::middleware::map_response;
use crate::response::reply::{POSITION, VISIBLE};

/// An origin that may call the node from a browser, as browsers write it (`https://shop.example`), or `*`
/// for all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CorsOrigin(HeaderValue);

/// How long a browser may cache the answer to a preflight request.
const MAX_AGE: Duration = Duration::from_secs(3600);

/// The allowed headers for a preflight request that names none. Headers that a request names are always allowed.
const ALLOWED: &str = "authorization,catga-position,catga-read,content-type,idempotency-key,prefer,\
                       traceparent,x-correlation-id";

impl FromStr for CorsOrigin {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        if text == "*" {
            return Ok(Self(HeaderValue::from_static("*")));
        }
        let uri: Uri = text.parse().map_err(drop)?;
        let (Some(scheme), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(());
        };
        if uri.path().len() > 1 || uri.query().is_some() || authority.as_str().contains('@') {
            return Err(());
        }
        // As browsers write it: in lower case, without the default port.
        let scheme = scheme.to_ascii_lowercase();
        let host = authority.host().to_ascii_lowercase();
        let after_host = &authority.as_str()[host.len()..];
        // Such an origin would never match a page.
        if host.is_empty() || host.contains('*') {
            return Err(());
        }
        let port = match (&*scheme, authority.port_u16()) {
            (_, None) if after_host.len() > 1 => return Err(()),
            (_, None) | ("http", Some(80)) | ("https", Some(443)) => String::new(),
            (_, Some(port)) => format!(":{port}"),
        };
        HeaderValue::try_from(format!("{scheme}://{host}{port}")).map(Self).map_err(drop)
    }
}

/// Parses the origins that a program sets.
///
/// # Errors
/// The first invalid origin.
pub(crate) fn read(texts: &[String]) -> Result<Vec<CorsOrigin>, ServeError> {
    let read = |text: &String| text.trim().parse().map_err(|()| ServeError::Origin(text.clone()));
    texts.iter().map(read).collect()
}

/// Lets pages of `origins` call `app` from a browser (CORS,
/// <https://fetch.spec.whatwg.org/#http-cors-protocol>).
pub(crate) fn allow(origins: &[CorsOrigin], app: Router) -> Router {
    let is_any = origins.iter().any(|CorsOrigin(origin)| origin == "*");
    let allowed = if is_any {
        AllowOrigin::any()
    } else {
        AllowOrigin::list(origins.iter().map(|CorsOrigin(origin)| origin.clone()))
    };
    let methods =
        [Method::GET, Method::HEAD, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];
    // `*` exposes all headers; the names are for browsers that do not know it.
    let exposed = [
        HeaderName::from_static("*"),
        HeaderName::from_static("preference-applied"),
        POSITION,
        VISIBLE,
        ALLOW,
        ETAG,
        LINK,
        LOCATION,
        RETRY_AFTER,
        WWW_AUTHENTICATE,
    ];
    let cors = CorsLayer::new()
        .allow_origin(allowed)
        .allow_methods(methods)
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers(exposed)
        .max_age(MAX_AGE);
    app.layer(cors).layer(map_response(allow_known_headers))
}

fn allow_known_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    if headers.contains_key(ACCESS_CONTROL_ALLOW_METHODS) {
        let allowed = HeaderValue::from_static(ALLOWED);
        headers.entry(ACCESS_CONTROL_ALLOW_HEADERS).or_insert(allowed);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_normalised_to_what_browsers_send() {
        for (given, read) in [
            ("http://localhost:3000", "http://localhost:3000"),
            ("http://localhost:3000/", "http://localhost:3000"),
            ("HTTPS://Shop.Example:443", "https://shop.example"),
            ("http://[::1]:8080", "http://[::1]:8080"),
            ("capacitor://localhost", "capacitor://localhost"),
            ("*", "*"),
        ] {
            assert_eq!(given.parse(), Ok(CorsOrigin(HeaderValue::from_static(read))), "{given}");
        }
        for wrong in [
            "",
            "localhost:3000",
            "shop.example",
            "https://shop.example/a",
            "null",
            "https://*.a b",
            "https://*.shop.example",
            "http://localhost:99999",
        ] {
            assert_eq!(wrong.parse::<CorsOrigin>(), Err(()), "{wrong}");
        }
    }
}
