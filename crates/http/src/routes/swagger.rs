use std::io::Read;

use axum::Router;
use axum::body::Body;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE, VARY};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use flate2::bufread::GzDecoder;

use super::program_paths::ProgramPaths;
use crate::base::accept::takes_gzip;
use crate::base::handler::{get, get_files};

/// A file of Swagger UI.
struct File {
    name: &'static str,
    bytes: &'static [u8],
    is_gzip: bool,
}

/// As `build.rs` has listed them.
static FILES: &[File] = include!(concat!(env!("OUT_DIR"), "/swagger_files.rs"));

/// Replaces the file of that name, which shows a sample API.
static INITIALIZER: File = File {
    name: "swagger-initializer.js",
    bytes: include_bytes!("swagger/initializer.js"),
    is_gzip: false,
};

/// Serves the OpenAPI documents, and Swagger UI unless the program has that or `/openapi.json`.
pub(super) fn router([all, own]: [String; 2], of_program: &ProgramPaths) -> Router {
    let pages = [("/openapi.json", all), ("/openapi-program.json", own)].map(|(path, json)| {
        // The address of the server is relative to that of the document, which moves one level down.
        let json = Bytes::from(if of_program.has(path) {
            json.replacen(r#""servers":[{"url":"."}]"#, r#""servers":[{"url":".."}]"#, 1)
        } else {
            json
        });
        (path, get(move |_| ([(CONTENT_TYPE, "application/json")], json.clone()).into_response()))
    });
    let router = of_program.place(&pages);
    if ["/openapi.json", "/swagger-ui", "/swagger-ui/"].iter().any(|path| of_program.has(path)) {
        return router;
    }
    router
        .route("/swagger-ui", get(|_| Redirect::permanent("swagger-ui/").into_response()))
        .route("/swagger-ui/", get(|request| file("/", request.headers())))
        .route("/swagger-ui/{*path}", get_files(file))
}

fn file(path: &str, request: &HeaderMap) -> Response {
    let name = if path == "/" { "index.html" } else { path };
    let Some(file) = [&INITIALIZER].into_iter().chain(FILES).find(|file| file.name == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let mut response = Response::new(Body::from(file.bytes));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type(name)));
    if file.is_gzip {
        // The program contains the files compressed, and every browser accepts that.
        headers.insert(VARY, HeaderValue::from_static("accept-encoding"));
        if takes_gzip(request) {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        } else {
            let mut gzip = file.bytes;
            let mut plain = Vec::new();
            if GzDecoder::new(&mut gzip).read_to_end(&mut plain).is_err() {
                return StatusCode::INTERNAL_SERVER_ERROR.into_response();
            }
            *response.body_mut() = Body::from(plain);
        }
    }
    response
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("css") => "text/css",
        Some("html") => "text/html",
        Some("js") => "text/javascript",
        Some("png") => "image/png",
        _ => "application/octet-stream",
    }
}
