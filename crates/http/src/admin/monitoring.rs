//! The state of all members, and their series. Neither needs a leader.

use axum::Json;
use axum::extract::State;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use catga_monitor::{ClusterNodes, ClusterSeries, SeriesQuery};

use super::AdminState;
use super::history::rejection::Rejection;
use super::request::AdminRequest;
use crate::Role;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::schema::json::named;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 2] {
    [(NODES, handler(nodes)), (SERIES, handler(series))]
}

const NODES: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/nodes",
    name: "ListClusterNodes",
    summary: "Asks each member for its state and its findings",
    role: Some(Role::Viewer),
    answer: "The members, at most 2 s ago",
    reply: Some(named::<ClusterNodes>),
    ..BuiltIn::FOR_OPERATORS
};

const SECONDS: QueryParam = QueryParam {
    name: "seconds",
    kind: ParamType::UpTo(86_400),
    description: "The length of the period up to now: 1 to 86400, by default 3600",
};

const POINTS: QueryParam = QueryParam {
    name: "points",
    kind: ParamType::UpTo(360),
    description: "The most points of a series: 1 to 360, by default 120",
};

const SELECT: QueryParam = QueryParam {
    name: "select",
    kind: ParamType::Text,
    description: "A metric, such as `commands`. With `:subject`, `:part` or `:subject:part` after it, those are not \
                  added up. It may be given 32 times",
};

const SUBJECT: QueryParam = QueryParam {
    name: "subject",
    kind: ParamType::Text,
    description: "Only the series of this message, reader, node or system",
};

const CHANGES: QueryParam = QueryParam {
    name: "changes",
    kind: ParamType::Flag,
    description: "Also lists the changes of the period",
};

const SERIES: BuiltIn = BuiltIn {
    path: "/cluster/series",
    name: "ReadClusterSeries",
    summary: "Reads the recent series of all members, merged",
    query: &[SECONDS, POINTS, SELECT, SUBJECT, CHANGES],
    answer: "The selected series",
    reply: Some(named::<ClusterSeries>),
    ..NODES
};

async fn nodes(State(state): State<AdminState>, request: AdminRequest) -> Response {
    if let Err(invalid) = request.query.clone().finish() {
        return request.reject(invalid);
    }
    let nodes = Box::pin(state.monitor.nodes()).await;
    match request.is_viewer() {
        true => Json(nodes.for_viewer()).into_response(),
        false => Json(&*nodes).into_response(),
    }
}

async fn series(State(state): State<AdminState>, mut request: AdminRequest) -> Response {
    match read_query(&mut request) {
        Ok(query) => request.found(async { Ok(state.monitor.series(&query).await) }).await,
        Err(invalid) => request.reject(invalid),
    }
}

fn read_query(request: &mut AdminRequest) -> Result<SeriesQuery, Rejection> {
    let given = &mut request.query;
    let seconds = given.one(SECONDS.name, |text| up_to(SeriesQuery::SECONDS_MAX, text));
    let points = given.one(POINTS.name, |text| up_to(SeriesQuery::POINTS_MAX, text));
    let mut query = SeriesQuery::new(seconds.unwrap_or(3600), points.unwrap_or(120));
    let selected = given.texts(SELECT.name);
    if selected.len() > SeriesQuery::SELECTED_MAX {
        let why = format!("may be given at most {} times", SeriesQuery::SELECTED_MAX);
        return Err(Rejection::invalid(SELECT.name, why));
    }
    for text in selected {
        let selection = SeriesQuery::selection(text.trim());
        let (metric, split) = selection.map_err(|why| Rejection::invalid(SELECT.name, why))?;
        query = query.select(metric, split);
    }
    if let Some(subject) = given.text(SUBJECT.name) {
        query = query.only(subject);
    }
    Ok(if given.flag(CHANGES.name) { query.with_changes() } else { query })
}

fn up_to(most: u32, text: &str) -> Result<u32, String> {
    let number = text.trim().parse().ok().filter(|number| (1..=most).contains(number));
    number.ok_or_else(|| format!("expected a number from 1 to {most}, got `{text}`"))
}
