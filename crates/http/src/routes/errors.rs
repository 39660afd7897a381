//! Applies the body and the status that the program has chosen for errors, except at built-in paths.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;

use super::{Routes, exports};
use crate::base::middleware::{Middleware, Next, from_fn_with_state};
use crate::openapi::document::ErrorsDescription;
use crate::openapi::route_path::is_reserved;
use crate::response::error_style::{ErrorBody, ErrorStyle};
use crate::schema::type_schema::TypeSchema;
use crate::{Problem, ShardAccess, admin};

#[derive(Default)]
pub(super) struct ErrorOptions {
    pub(super) style: ErrorStyle,
    /// That of the program's body.
    schema: Option<TypeSchema>,
    /// A pointer, so that only a program with a body of its own has the code of that layer.
    make_layer: Option<fn(&Routes, ErrorBody) -> Middleware>,
}

/// The layer that writes the program's body, if it has one.
pub(super) struct BodyLayer(Option<Middleware>);

/// Tells the paths of the program from the built-in ones, whose problem documents the command line, the dashboard and
/// other applications read. It goes by the path, since a 404, a 405 or the refusal of a layer has reached no route.
struct Paths {
    reserved: matchit::Router<()>,
    of_program: matchit::Router<()>,
    /// The program's routes shadow these.
    unreserved: matchit::Router<()>,
}

impl ErrorOptions {
    pub(super) fn set_body(&mut self, body: ErrorBody, schema: TypeSchema) {
        self.style.body = Some(body);
        self.schema = Some(schema);
        self.make_layer = Some(make_layer);
    }

    /// Why the status of invalid fields would mislead clients: they retry after 429, and log in again after 401.
    pub(super) fn fault(&self) -> Option<String> {
        let status = self.style.invalid_status.as_u16();
        if matches!(status, 400 | 422) {
            return None;
        }
        Some(format!(
            "`Routes::invalid_status` is {status}, which does not say that a message is invalid; use 400 or 422"
        ))
    }

    pub(super) fn description(&self) -> ErrorsDescription<'_> {
        let invalid_status = self.style.invalid_status.as_u16();
        ErrorsDescription { body: self.schema.as_ref(), invalid_status }
    }
}

impl BodyLayer {
    pub(super) fn of(routes: &Routes) -> Self {
        let chosen = routes.errors.make_layer.zip(routes.errors.style.body.clone());
        Self(chosen.map(|(make_layer, body)| make_layer(routes, body)))
    }

    pub(super) fn around(&self, router: Router) -> Router {
        match &self.0 {
            Some(layer) => router.layer(layer.clone()),
            None => router,
        }
    }
}

/// Applies `style` to axum routes of the program. Their paths are not known, and may be those of built-in routes.
pub(super) fn styled(router: Router, style: &ErrorStyle) -> Router {
    if style.is_default() {
        return router;
    }
    router.layer(from_fn_with_state(style.clone(), apply_style))
}

async fn apply_style(style: ErrorStyle, request: Request, next: Next) -> Response {
    let method = request.method().clone();
    let mut response = next.run(request).await;
    style.apply(&mut response, &method);
    response
}

fn make_layer(routes: &Routes, body: ErrorBody) -> Middleware {
    from_fn_with_state(Arc::new((Paths::of(routes), body)), write_body)
}

async fn write_body(state: Arc<(Paths, ErrorBody)>, request: Request, next: Next) -> Response {
    let (paths, body) = &*state;
    let method = request.method().clone();
    let uri = request.uri().clone();
    let mut response = next.run(request).await;
    if response.extensions().get::<Problem>().is_some() && !paths.is_built_in(uri.path()) {
        body.apply(&mut response, &method);
    }
    response
}

impl Paths {
    fn of(routes: &Routes) -> Self {
        let mut reserved = vec![exports::PATH, ShardAccess::PATH];
        reserved.extend(admin::operations().iter().map(|operation| operation.path));
        let answers =
            routes.routes.iter().filter_map(|route| route.operation.answer_path.as_deref());
        let of_program = routes.paths().map(|(_, path)| path).chain(answers).collect();
        let unreserved = admin::unreserved_paths();
        Self {
            reserved: matcher(reserved),
            of_program: matcher(of_program),
            unreserved: matcher(unreserved),
        }
    }

    fn is_built_in(&self, path: &str) -> bool {
        if is_reserved(path) || self.reserved.at(path).is_ok() {
            return true;
        }
        if self.of_program.at(path).is_ok() {
            return false;
        }
        // The command line of a later release may ask for a path that this one lacks.
        self.unreserved.at(path).is_ok()
            || path.starts_with("/cluster/")
            || path.starts_with("/catga/")
    }
}

fn matcher(paths: Vec<&str>) -> matchit::Router<()> {
    let mut matcher = matchit::Router::new();
    for path in paths {
        // The routes were checked, so this fails only for a path that came before with another method.
        drop(matcher.insert(path, ()));
    }
    matcher
}
