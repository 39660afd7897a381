//! The routes that search the history on the thread for scans: streams, trees of causes, and any id.

use std::time::Duration;

use axum::http::StatusCode;
use catga_host::timeout;
use catga_monitor::{WrongPosition, find_id, recent_streams};
use catga_runtime::Trails;
use catga_vocabulary::{Offset, Position};

use super::parameters::{self, Parameters};
use super::{EVENTS, Rejection};
use crate::admin::request::{AdminRequest, AdminRoute, Answer, FROM, found};
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::response::problem::Problem;
use crate::schema::built_in::named;

/// How long a node waits for a position that it has not applied. A link may come from a node that is ahead.
const LAG_WAIT: Duration = Duration::from_millis(500);

pub(in crate::admin) const ROUTES: &[AdminRoute] = &[
    (STREAMS, |request| Box::pin(streams(request))),
    (CAUSES, |request| Box::pin(causes(request))),
    (FIND, |request| Box::pin(find(request))),
];

const STREAMS: BuiltIn = BuiltIn {
    path: "/cluster/history/streams",
    name: "CatgaRecentStreams",
    summary: "Lists the 100 streams that changed last",
    query: &[QueryParam::text("category", "Streams of this category, such as `order`")],
    answer: "The streams, the newest first",
    reply: Reply::Named(named!(catga_operator_api::history::RecentStreams, "CatgaRecentStreams")),
    ..EVENTS
};

const CAUSES: BuiltIn = BuiltIn {
    path: "/cluster/history/causes/{position}",
    name: "CatgaCauses",
    summary: "Reads the tree of causes to which an effect belongs",
    params: &[("position", "The position of any effect or event of the tree")],
    query: &[QueryParam::text("after", "The `next` of the former page")],
    answer: "Up to 500 effects of the tree",
    reply: Reply::Named(named!(catga_operator_api::history::CauseTree, "CatgaCauseTree")),
    ..EVENTS
};

const FIND: BuiltIn = BuiltIn {
    path: "/cluster/history/find",
    name: "CatgaFindId",
    summary: "Finds what an id stands for",
    query: &[QueryParam::text("id", "Required: any id, a caller, or a value"), FROM],
    answer: "All that has this id",
    reply: Reply::Named(named!(catga_operator_api::history::FoundIds, "CatgaFoundIds")),
    ..EVENTS
};

async fn streams(request: &mut AdminRequest) -> Answer {
    let mut parameters = Parameters::of(&request.head);
    let node = request.node.clone();
    let category = parameters.text("category");
    parameters.finish()?;
    let scan =
        move |budget| async move { recent_streams(&node, category.as_deref(), &budget).await };
    found(&request.state.scans.run(scan).await??)
}

async fn find(request: &mut AdminRequest) -> Answer {
    let mut parameters = Parameters::untrimmed(&request.head);
    let node = request.node.clone();
    let id = parameters.text("id");
    let from = parameters.text(FROM.name).unwrap_or_default();
    parameters.finish()?;
    let id = id.ok_or_else(|| Rejection::invalid("id", "is required"))?;
    let categories = request.state.history.aggregates.categories().map(str::to_owned).collect();
    let scan = move |budget| async move { find_id(&node, &id, &from, categories, &budget).await };
    found(&request.state.scans.run(scan).await??)
}

async fn causes(request: &mut AdminRequest) -> Answer {
    let mut parameters = Parameters::of(&request.head);
    let node = request.node.clone();
    let after = parameters.one("after", parameters::cursor);
    parameters.finish()?;
    let after = after.map_or(Offset::ZERO, |after| after.position().offset);
    let asked = parameters::cursor(&request.param("position"));
    let asked = asked.map_err(|why| Rejection::invalid("position", why))?;
    let position = asked.position();
    if position.incarnation == node.position().incarnation {
        let applied = Trails(&node).journal().applied();
        // The tree says if the position is still in the future.
        let _ = timeout(&**node.host(), LAG_WAIT, applied.reach(position.offset)).await;
    }
    let trees = request.state.history.trees.clone();
    let scan = move |budget| async move { trees.read(&node, asked, after, &budget).await };
    match request.state.scans.run(scan).await?? {
        Ok(tree) => found(&tree),
        Err(wrong) => Ok(problem(position, wrong, request.trace).into_response()),
    }
}

fn problem(position: Position, wrong: WrongPosition, trace: u128) -> Problem {
    let (code, why) = match wrong {
        WrongPosition::Future(applied) => {
            ("position-future", format!("is in the future: this node has applied up to {applied}"))
        }
        WrongPosition::Forgotten => {
            ("position-forgotten", "is forgotten: retention has removed its events".to_owned())
        }
        WrongPosition::OtherPartition => (
            "position-other-partition",
            format!("is of partition {}; ask a node of that partition", position.partition),
        ),
        WrongPosition::LostInRestore => (
            "position-before-restore",
            "is from before a restore, and the backup did not have it".to_owned(),
        ),
        WrongPosition::Unknown => (
            "position-unknown",
            "is not of this journal; it may be of another application or partition".to_owned(),
        ),
    };
    let is_gone = matches!(wrong, WrongPosition::Forgotten | WrongPosition::LostInRestore);
    let status = if is_gone { StatusCode::GONE } else { StatusCode::NOT_FOUND };
    Problem::new(status, code, &format!("position {position} {why}"), trace)
}
