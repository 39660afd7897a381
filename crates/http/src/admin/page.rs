//! Serves the files of the dashboard. They contain no data, so they need no credential.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::body::Body;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH,
    REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use catga_config::Settings;
#[cfg(feature = "dashboard")]
use catga_dashboard::FILES;
use flate2::Compression;
use flate2::write::GzEncoder;
use xxhash_rust::xxh3::xxh3_64;

use crate::ServeError;
use crate::base::accept::takes_gzip;
use crate::base::handler::{get, get_files};

#[cfg(not(feature = "dashboard"))]
const FILES: &[(&str, &[u8])] = &[];

pub(super) const PATH: &str = "/cluster/dashboard/";

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; font-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'";

/// The files keep their names in each release, so a browser must revalidate them.
const HEADERS: [(HeaderName, &str); 5] = [
    (CONTENT_SECURITY_POLICY, POLICY),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (REFERRER_POLICY, "no-referrer"),
    (CACHE_CONTROL, "no-cache"),
    (VARY, "accept-encoding"),
];

/// The settings of the dashboard.
#[derive(Clone, Debug, Default)]
pub(crate) struct DashboardOptions {
    pub(crate) has_page: bool,
    pub(super) trace_url: Option<String>,
    pub(super) links: BTreeMap<String, String>,
}

impl DashboardOptions {
    /// `is_served` is the option of the server, if it is set.
    pub(crate) fn new(is_served: Option<bool>, settings: &Settings) -> Result<Self, ServeError> {
        let is_served = is_served.unwrap_or(settings.http.dashboard.or_built_in()?);
        Ok(Self {
            has_page: is_served && cfg!(feature = "dashboard"),
            trace_url: settings.dashboard.trace_url.get()?,
            links: settings.dashboard.links.get()?.unwrap_or_default(),
        })
    }
}

/// A file, which is hashed and compressed at its first request.
#[derive(Default)]
struct Prepared {
    tag: OnceLock<String>,
    gzipped: OnceLock<Option<Bytes>>,
}

pub(crate) fn router(options: &DashboardOptions) -> Router {
    if !options.has_page {
        return Router::new();
    }
    let all: Arc<[_]> = FILES.iter().map(|_| Prepared::default()).collect();
    let shared = Arc::clone(&all);
    Router::new()
        // Relative, because a proxy may serve the node under a prefix. The browser keeps the fragment.
        .route("/cluster/dashboard", get(|_| Redirect::temporary("dashboard/").into_response()))
        .route(PATH, get(move |request| file(&shared, "index.html", request.headers())))
        .route(
            "/cluster/dashboard/{*path}",
            get_files(move |path, request| file(&all, path, request)),
        )
}

fn file(all: &[Prepared], path: &str, request: &HeaderMap) -> Response {
    let Some((&(_, bytes), prepared)) = FILES.iter().zip(all).find(|((name, _), _)| *name == path)
    else {
        return (StatusCode::NOT_FOUND, HEADERS).into_response();
    };
    let tag = prepared.tag.get_or_init(|| format!("\"{:016x}\"", xxh3_64(bytes)));
    // Weak, since both encodings have it.
    let headers = (HEADERS, [(ETAG, format!("W/{tag}"))]);
    let mut known = request.get_all(IF_NONE_MATCH).iter().filter_map(|tags| tags.to_str().ok());
    if known.any(|tags| tags.contains(tag.as_str())) {
        return (StatusCode::NOT_MODIFIED, headers, ()).into_response();
    }
    let (media_type, is_text) = media_type(path);
    let gzipped = (is_text && takes_gzip(request))
        .then(|| prepared.gzipped.get_or_init(|| gzip(bytes)).clone())
        .flatten();
    let encoding = gzipped.is_some().then_some([(CONTENT_ENCODING, "gzip")]);
    let body = Body::from(gzipped.unwrap_or(Bytes::from_static(bytes)));
    (headers, [(CONTENT_TYPE, media_type)], encoding, body).into_response()
}

fn gzip(bytes: &[u8]) -> Option<Bytes> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).ok()?;
    encoder.finish().ok().map(Bytes::from)
}

/// The media type of a file, and whether it is text.
fn media_type(path: &str) -> (&'static str, bool) {
    match path.rsplit('.').next().unwrap_or_default() {
        "html" => ("text/html; charset=utf-8", true),
        "js" => ("text/javascript; charset=utf-8", true),
        "css" => ("text/css; charset=utf-8", true),
        "json" => ("application/json", true),
        "svg" => ("image/svg+xml", true),
        "png" => ("image/png", false),
        "woff2" => ("font/woff2", false),
        _ => ("text/plain; charset=utf-8", true),
    }
}
