//! The one type of our handlers, so that axum's services are compiled once.

use std::future::ready;
use std::sync::Arc;

use axum::extract::{FromRequestParts, RawPathParams, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter};
use catga_host::BoxFuture;

pub(crate) type Responding = BoxFuture<'static, Response>;

#[derive(Clone)]
pub(crate) struct Handler(Arc<dyn Fn(Request) -> Responding + Send + Sync>);

/// A handler that waits for nothing.
pub(crate) fn handler(respond: impl Fn(Request) -> Response + Send + Sync + 'static) -> Handler {
    Handler::new(move |request| Box::pin(ready(respond(request))))
}

pub(crate) fn get(respond: impl Fn(Request) -> Response + Send + Sync + 'static) -> MethodRouter {
    handler(respond).on(&Method::GET)
}

/// Serves a path that ends with `{*path}`. `file` gets that part.
pub(crate) fn get_files(
    file: impl Fn(&str, &HeaderMap) -> Response + Clone + Send + Sync + 'static,
) -> MethodRouter {
    let respond = Handler::new(move |request| {
        let mut head = request.into_parts().0;
        let file = file.clone();
        Box::pin(async move {
            match path_params(&mut head).await {
                Ok(params) => file(&path_param(&params, "path"), &head.headers),
                Err(invalid) => invalid.into_response(),
            }
        })
    });
    respond.on(&Method::GET)
}

/// # Errors
/// The response of axum's `Path` to a parameter that is not UTF-8.
pub(crate) async fn path_params(head: &mut Parts) -> Result<RawPathParams, (StatusCode, String)> {
    let params = RawPathParams::from_request_parts(head, &()).await;
    params.map_err(|why| (why.status(), format!("Invalid URL: {}", why.body_text())))
}

/// The last parameter of this name, since the program may nest our routes below one of its own.
pub(crate) fn path_param(params: &RawPathParams, name: &str) -> String {
    params
        .iter()
        .fold("", |found, (given, text)| if given == name { text } else { found })
        .to_owned()
}

impl Handler {
    pub(crate) fn new(respond: impl Fn(Request) -> Responding + Send + Sync + 'static) -> Self {
        Self(Arc::new(respond))
    }

    pub(crate) fn on(self, method: &Method) -> MethodRouter {
        let filter = MethodFilter::try_from(method.clone()).expect("it is a standard method");
        // As a service, since axum would make one of a handler for each request.
        axum::routing::on_service(filter, axum::handler::Handler::with_state(self, ()))
    }
}

impl axum::handler::Handler<(), ()> for Handler {
    type Future = Responding;

    fn call(self, request: Request, (): ()) -> Responding {
        (self.0)(request)
    }
}
