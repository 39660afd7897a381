//! A caller's response stays private if the program sets `Cache-Control`, unless that admits shared caches.

use axum::http::HeaderValue;
use axum::http::header::CACHE_CONTROL;
use axum::middleware::map_response;
use axum::response::Response;
use catga_http::{Routes, get};

use crate::notes::{Find, builder};
use crate::store::{Served, by_header};

const CASES: [(&str, &str); 5] = [
    ("max-age=60", "private, max-age=60"),
    ("private=\"etag\"", "private, private=\"etag\""),
    ("max-age=60, Public", "max-age=60, Public"),
    ("s-maxage=60", "s-maxage=60"),
    ("no-store", "no-store"),
];

#[tokio::test]
async fn a_handler_sets_it() {
    for (given, sent) in CASES {
        let avatar = axum::routing::get(move || async move { [(CACHE_CONTROL, given)] });
        let routes =
            Routes::new("Notes").callers(by_header).merge(axum::Router::new().route("/a", avatar));
        let served = Served::start_with(builder(), routes, |server| server).await;
        let got = served.get("/a", &[("x-user", "ann")]).await;
        assert_eq!(got.header("cache-control"), Some(sent));
    }
}

#[tokio::test]
async fn a_layer_sets_it() {
    for (given, sent) in CASES {
        let layer = map_response(move |mut response: Response| async move {
            response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static(given));
            response
        });
        let routes = Routes::new("Notes")
            .callers(by_header)
            .route("/notes", get::<Find>().open())
            .merge_open(axum::Router::new().route("/a", axum::routing::get(async || "of Ann")))
            .layer(layer);
        let served = Served::start_with(builder(), routes, |server| server).await;
        for path in ["/notes?title=a&owner=b", "/a"] {
            for (header, sent) in [("x-user", sent), ("cookie", sent), ("x-other", given)] {
                let got = served.get(path, &[(header, "ann")]).await;
                assert_eq!(got.header("cache-control"), Some(sent), "{path} with {header}");
            }
        }
    }
}
