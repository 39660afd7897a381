//! Streams a backup to the command `check --url`. It has the secrets of the journal, so no pass is admitted.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::Method;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use futures_util::StreamExt;

use super::request::{AdminRequest, AdminRoute, Answer};
use crate::openapi::document::BuiltIn;

pub(super) const ROUTES: &[AdminRoute] = &[(DOWNLOAD, |request| Box::pin(download(request)))];

/// The method is POST, so that the node logs who has taken a copy.
const DOWNLOAD: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/download",
    name: "CatgaDownloadBackup",
    summary: "Streams a backup for the command `check`, and stores none",
    role: None,
    answer: "The files of the backup, in a format of that command",
    ..BuiltIn::FOR_OPERATORS
};

async fn download(request: &mut AdminRequest) -> Answer {
    request.checked()?;
    let frames = request.node.download_backup().await?;
    let body = Body::from_stream(frames.map(Ok::<_, Infallible>));
    Ok(([(CONTENT_TYPE, "application/octet-stream")], body).into_response())
}
