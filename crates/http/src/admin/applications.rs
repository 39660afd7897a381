//! Resumes imports, and lists and removes the applications that copy events.

use axum::extract::Path;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{MethodRouter, delete, get, post};
use serde_json::json;

use super::AdminState;
use super::request::{AdminRequest, object};
use crate::openapi::document::BuiltIn;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, MethodRouter<AdminState>); 4] {
    [
        (LOST, get(lost)),
        (RESUME, post(resume)),
        (IMPORTERS, get(importers)),
        (FORGET, delete(forget)),
    ]
}

const LOST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/imports/{application}/lost",
    name: "ShowImportLosses",
    summary: "Shows what an imported application has lost, such as by a restore",
    for_operators: true,
    params: &[("application", "The name of the import")],
    query: &[],
    takes_body: false,
    status: "200",
    answer: "The lost `steps`, and the number of lost `copiedEffects`",
    reply: Some(object),
};

const RESUME: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/imports/{application}/resume",
    name: "ResumeImport",
    summary: "Lets sends, steps and the copy go on with the journal that the application has now",
    ..LOST
};

const IMPORTERS: BuiltIn = BuiltIn {
    path: "/cluster/importers",
    name: "ListImporters",
    summary: "Lists the applications that copy events",
    params: &[],
    answer: "`items`, each with `application` and the `position` up to which it has the events",
    ..LOST
};

const FORGET: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/importers/{application}",
    name: "ForgetImporter",
    summary: "Stops keeping events for an application that has not copied them",
    params: &[("application", "The name of the importer")],
    status: "204",
    answer: "The request is recorded",
    reply: None,
    ..LOST
};

async fn lost(Path(application): Path<String>, request: AdminRequest) -> Response {
    request.found(request.node.import(application.trim()).lost()).await
}

async fn resume(Path(application): Path<String>, request: AdminRequest) -> Response {
    request.found(request.node.import(application.trim()).resume()).await
}

async fn importers(request: AdminRequest) -> Response {
    let read = async {
        let all = request.node.exports().importers().await?.into_iter();
        let items =
            all.map(|(name, position)| json!({ "application": name, "position": position }));
        Ok(json!({ "items": items.collect::<Vec<_>>() }))
    };
    request.found(read).await
}

async fn forget(Path(application): Path<String>, request: AdminRequest) -> Response {
    request.recorded(request.node.exports().forget(application.trim())).await
}
