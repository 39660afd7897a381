//! The state of all members, and their series. Neither needs a leader.

use catga_monitor::{SeriesQuery, nodes_for_viewer};

use super::history::rejection::Rejection;
use super::request::{AdminRequest, AdminRoute, Answer, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] =
    &[(NODES, |request| Box::pin(nodes(request))), (SERIES, |request| Box::pin(series(request)))];

const NODES: BuiltIn = BuiltIn {
    path: "/cluster/nodes",
    name: "ListClusterNodes",
    summary: "Asks each member for its state and its findings",
    role: Some(Role::Viewer),
    answer: "The members, at most 2 s ago",
    reply: Reply::Named(named!(catga_operator_api::monitoring::ClusterNodes, "CatgaNodes")),
    ..BuiltIn::FOR_OPERATORS
};

const SECONDS: QueryParam = QueryParam::up_to(
    "seconds",
    86_400,
    "The length of the period up to now: 1 to 86400, by default 3600",
);

const POINTS: QueryParam =
    QueryParam::up_to("points", 360, "The most points of a series: 1 to 360, by default 120");

const SELECT: QueryParam = QueryParam::text(
    "select",
    "A metric, such as `commands`. With `:subject`, `:part` or `:subject:part` after it, those are not \
                  added up. It may be given 32 times",
);

const SUBJECT: QueryParam =
    QueryParam::text("subject", "Only the series of this message, reader, node or system");

const CHANGES: QueryParam = QueryParam::flag("changes", "Also lists the changes of the period");

const SERIES: BuiltIn = BuiltIn {
    path: "/cluster/series",
    name: "ReadClusterSeries",
    summary: "Reads the recent series of all members, merged",
    query: &[SECONDS, POINTS, SELECT, SUBJECT, CHANGES],
    answer: "The selected series",
    reply: Reply::Named(named!(catga_operator_api::monitoring::ClusterSeries, "CatgaSeries")),
    ..NODES
};

async fn nodes(request: &mut AdminRequest) -> Answer {
    let nodes = request.checked()?.state.monitor.nodes().await;
    if request.is_viewer() { found(&nodes_for_viewer(&nodes)) } else { found(&*nodes) }
}

async fn series(request: &mut AdminRequest) -> Answer {
    let query = read_query(request)?;
    found(&request.checked()?.state.monitor.series(&query).await)
}

fn read_query(request: &mut AdminRequest) -> Result<SeriesQuery, Rejection> {
    let given = &mut request.query;
    let seconds = given.up_to(SECONDS.name, SeriesQuery::SECONDS_MAX.into());
    let points = given.up_to(POINTS.name, SeriesQuery::POINTS_MAX.into());
    let mut query = SeriesQuery::new(seconds.unwrap_or(3600) as u32, points.unwrap_or(120) as u32);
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
