//! Resumes imports, hands a module over to one, and lists and removes the applications that copy events.

use axum::extract::{Path, State};
use axum::http::Method;
use axum::response::Response;
use catga_runtime::Backups;
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use super::AdminState;
use super::backup::{BackupMade, in_directory};
use super::request::{AdminRequest, object};
use crate::Role;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::schema::json::named;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 5] {
    [
        (LOST, handler(lost)),
        (RESUME, handler(resume)),
        (HAND_OVER, handler(hand_over)),
        (IMPORTERS, handler(importers)),
        (FORGET, handler(forget)),
    ]
}

const LOST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/imports/{application}/lost",
    name: "ShowImportLosses",
    summary: "Shows what an imported application has lost, such as by a restore",
    role: Some(Role::Reader),
    params: &[("application", "The name of the import")],
    answer: "The lost `steps`, and the number of lost `copiedEffects`",
    reply: Some(object),
    ..BuiltIn::FOR_OPERATORS
};

const RESUME: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/imports/{application}/resume",
    name: "ResumeImport",
    summary: "Lets sends, steps and the copy go on with the journal that the application has now",
    role: None,
    ..LOST
};

const WITH_SENDS: QueryParam = QueryParam {
    name: "withSends",
    kind: ParamType::Text,
    description: "The sends whose names begin with this move too. It may be repeated; `none` moves none",
};

const HAND_OVER: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/imports/{application}/hand-over",
    name: "HandOverModule",
    summary: "Makes the backup from which a former module starts as the imported application, and moves its jobs there",
    query: &[WITH_SENDS],
    status: "201",
    answer: "The `backup` and its `backupDir`, the numbers of moved `sagas` and `sends`, and the `namedSendsLeft`",
    role: None,
    ..LOST
};

const IMPORTERS: BuiltIn = BuiltIn {
    path: "/cluster/importers",
    name: "ListImporters",
    summary: "Lists the applications that copy events",
    params: &[],
    answer: "`items`, each with `application` and the `position` up to which it has the events",
    reply: Some(named::<Importers>),
    role: Some(Role::Viewer),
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
    role: None,
    ..LOST
};

async fn lost(Path(application): Path<String>, request: AdminRequest) -> Response {
    request.found(request.node.import(application.trim()).lost()).await
}

async fn resume(Path(application): Path<String>, request: AdminRequest) -> Response {
    request.found(request.node.import(application.trim()).resume()).await
}

async fn hand_over(
    Path(application): Path<String>,
    State(state): State<AdminState>,
    mut request: AdminRequest,
) -> Response {
    let prefixes = request.query.texts(WITH_SENDS.name);
    if let Err(invalid) = request.query.clone().finish() {
        return request.reject(invalid);
    }
    let import = request.node.import(application.trim());
    let make = |backups: Backups| async move {
        // The restore may run in another working directory.
        let dir = std::path::absolute(backups.dir()).unwrap_or_else(|_| backups.dir().into());
        let mut prefixes: Vec<_> = prefixes.iter().map(String::as_str).collect();
        match prefixes[..] {
            ["none"] => prefixes.clear(),
            _ => import.check_named_sends(&prefixes).await?,
        }
        let moved = import.hand_over(backups, &prefixes).await?;
        Ok(json!({
            "backup": BackupMade::from(moved.backup),
            "backupDir": dir.to_string_lossy(),
            "sagas": moved.sagas,
            "sends": moved.sends,
            "namedSendsLeft": moved.named_sends_left,
        }))
    };
    in_directory(&state, request.trace, make).await
}

/// The applications that copy events.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaImporters)]
struct Importers {
    /// In the order of their names.
    items: Vec<Importer>,
}

/// An application that copies events. Viewers get all of it.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaImporter)]
struct Importer {
    /// Its name.
    application: String,
    /// The position up to which it has the events.
    position: String,
}

async fn importers(request: AdminRequest) -> Response {
    let read = async {
        let all = request.node.exports().importers().await?.into_iter();
        let items = all.map(|(application, position)| Importer {
            application,
            position: position.to_string(),
        });
        Ok(Importers { items: items.collect() })
    };
    request.found(read).await
}

async fn forget(Path(application): Path<String>, request: AdminRequest) -> Response {
    request.recorded(request.node.exports().forget(application.trim())).await
}
