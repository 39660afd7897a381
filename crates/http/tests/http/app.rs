//! Sends requests to a router, without sockets.

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request, StatusCode};
use catga::Node;
use catga_http::Routes;
use serde_json::Value;
use tower::ServiceExt;

use crate::client::complete;

/// A node with its routes.
pub(crate) struct TestApp {
    pub(crate) node: Node,
    pub(crate) app: Router,
}

/// A complete response.
#[derive(Debug)]
pub(crate) struct TestResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Vec<u8>,
}

impl TestResponse {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("not JSON: {self:?}"))
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().expect("a text"))
    }

    /// Each error with its header or field.
    pub(crate) fn errors(&self) -> Vec<String> {
        let body = self.json();
        let errors = body["errors"].as_array().expect("a list of errors").clone();
        let place = |error: &Value| {
            let place = error["header"].as_str().or(error["field"].as_str()).unwrap_or("body");
            format!("{place}: {}", error["detail"].as_str().expect("a detail"))
        };
        errors.iter().map(place).collect()
    }
}

impl TestApp {
    pub(crate) fn new(node: Node, routes: Routes) -> Self {
        let app = routes.into_router(node.clone()).expect("the routes are valid");
        Self { node, app }
    }

    /// Sends a request line such as `POST /orders`, headers, and a JSON body unless it is empty.
    pub(crate) async fn send(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> TestResponse {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let mut request = Request::builder().method(method).uri(path);
        let typed = headers.iter().any(|(name, _)| *name == "content-type");
        if !body.is_empty() && !typed {
            request = request.header("content-type", "application/json");
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::from(body.to_owned())).expect("a request");
        complete(self.app.clone().oneshot(request).await.expect("it never fails")).await
    }
}
