//! Imports and exports events for the command line. No pass is admitted.

use axum::http::{Method, StatusCode};
use catga_operator_api::List;
use catga_runtime::ImportTarget;

use super::parameters::cursor;
use super::request::{AdminRequest, AdminRoute, Answer, found};
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::response::reply::json_bytes;
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[
    (IMPORT, |request| Box::pin(import(request))),
    (EXPORT, |request| Box::pin(export(request))),
    (LEFT_BEHIND, |request| Box::pin(left_behind(request))),
];

const IMPORT: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/history/import",
    name: "CatgaImportEvents",
    summary: "Records one batch of the command `events import-lines`",
    takes_body: true,
    answer: "How far the import has come",
    reply: Reply::Object,
    ..BuiltIn::FOR_OPERATORS
};

const EXPORT: BuiltIn = BuiltIn {
    path: "/cluster/history/export",
    name: "CatgaExportEvents",
    summary: "Reads a page of the portable events as JSON lines",
    query: &[
        QueryParam::text("after", "The `next` of the former page"),
        QueryParam::text("before", "The `before` of the former page"),
        QueryParam::flag("decrypt", "Personal data as plain text"),
    ],
    answer: "A page",
    reply: Reply::Named(named!(catga_operator_api::event_lines::ExportedPage, "CatgaExportedPage")),
    ..BuiltIn::FOR_OPERATORS
};

const LEFT_BEHIND: BuiltIn = BuiltIn {
    path: "/cluster/history/export/left-behind",
    name: "CatgaCountLeftBehind",
    summary: "Counts what an export lacks besides events, such as open sagas and sends",
    query: &[QueryParam::text("before", "The `before` of the export; later events count too")],
    answer: "An item for each kind",
    reply: Reply::Named(named!(
        List<catga_operator_api::event_lines::LeftBehind>,
        "CatgaLeftBehindList"
    )),
    ..BuiltIn::FOR_OPERATORS
};

async fn import(request: &mut AdminRequest) -> Answer {
    request.checked()?;
    let receipt = request.node.submit(request.body.clone()).await?;
    Ok(json_bytes(StatusCode::OK, receipt.into()))
}

async fn export(request: &mut AdminRequest) -> Answer {
    let after = request.query.one("after", cursor);
    let before = request.query.one("before", cursor);
    let decrypts = request.query.flag("decrypt");
    let mut export = request.checked()?.node.export_events().between(after, before);
    if decrypts {
        tracing::info!(operator = request.operator(), "exporting decrypted personal data");
        export = export.decrypted();
    }
    found(&export.page().await?)
}

async fn left_behind(request: &mut AdminRequest) -> Answer {
    let before = request.query.one("before", cursor);
    let export = request.checked()?.node.export_events().between(None, before);
    found(&List { items: export.besides_events().await? })
}
