//! Lists sagas, and groups them by cause.

use std::collections::BTreeMap;

use catga_operator_api::sagas::{
    CountOfCode, SagaCounts, SagaGroups, SagaList, SagaState, SagasSeen,
};
use catga_runtime::{Node, SagaFilter, SagaScope, SearchText};
use catga_vocabulary::Fault;

use crate::Role;
use crate::admin::history::parameters::time;
use crate::admin::history::rejection::Rejection;
use crate::admin::request::{AdminRequest, Answer, FROM, LIMIT, found, page};
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;

const STATE: QueryParam = QueryParam::text(
    "state",
    "`running`, `waiting`, `failing`, `paused`, `compensating`, `stuck`, `ended` or `all`",
);

const COMMAND: QueryParam = QueryParam::text("command", "The name of their command");

const KEY: QueryParam = QueryParam::text("key", "The beginning of their keys");

const TEXT: QueryParam = QueryParam::text("text", "Their key, their caller, or a value in them");

const OUTCOME: QueryParam = QueryParam::text("outcome", "`reply`, `rejection` or `fault`");

const SINCE: QueryParam = QueryParam::text("since", "Those that began at this time or later");

const UNTIL: QueryParam = QueryParam::text("until", "Those that began before this time");

const CAUSE: QueryParam = QueryParam::text("cause", "The `id` of their group");

const SEEN: QueryParam = QueryParam::text(
    "seen",
    "The `seen` of their group. Leaves out the sagas that have joined it or moved on since",
);

const GROUP: QueryParam = QueryParam::text(
    "group",
    "`cause` counts the open sagas, and groups the blocked and failing ones",
);

pub(super) const OPERATION: BuiltIn = BuiltIn {
    path: "/cluster/sagas",
    name: "ListSagas",
    summary: "Lists sagas, by default those that have not ended",
    role: Some(Role::Viewer),
    query: &[STATE, COMMAND, KEY, TEXT, OUTCOME, SINCE, UNTIL, CAUSE, SEEN, GROUP, FROM, LIMIT],
    answer: "A page, or with `group` the groups. A viewer always gets counts",
    reply: Reply::Named(named!(SagaList, "CatgaSagas")),
    ..BuiltIn::FOR_OPERATORS
};

/// The groups without their causes and examples, which may quote data.
fn for_viewer(all: SagaGroups) -> SagaCounts {
    let mut by_code = BTreeMap::<_, u64>::new();
    for group in all.groups {
        *by_code.entry((group.command, group.state, group.code)).or_default() += group.count;
    }
    let of_code = |((command, state, code), count)| CountOfCode { command, state, code, count };
    let groups = by_code.into_iter().map(of_code).collect();
    SagaCounts { counts: all.counts, groups, complete: all.complete }
}

pub(super) async fn list(request: &mut AdminRequest) -> Answer {
    let mut filter = SagaFilter::default();
    (filter.state, filter.scope) = request.query.one(STATE.name, parse_state).unwrap_or_default();
    filter.command = request.query.text(COMMAND.name).map(|name| name.trim().to_owned());
    let is_grouped = request.query.one(GROUP.name, parse_group).is_some() || request.is_viewer();
    if is_grouped && filter.includes_ended() {
        return Err(Rejection::invalid(STATE.name, "only open sagas are grouped"));
    }
    if request.is_viewer() {
        // A viewer cannot filter by key or text, since a count would tell whether that exists.
        return found(&SagaList::Counts(for_viewer(groups(request, filter).await?)));
    }
    filter.key = request.query.text(KEY.name).unwrap_or_default();
    if is_grouped {
        return found(&SagaList::Groups(groups(request, filter).await?));
    }
    filter.cause = request.query.text(CAUSE.name).map(|id| id.trim().to_owned());
    filter.seen = request.query.one(SEEN.name, parse_seen);
    filter.text = request.query.text(TEXT.name).as_deref().map(SearchText::new);
    filter.outcome = request.query.one(OUTCOME.name, parse_outcome);
    filter.since = request.query.one(SINCE.name, |text| time(text.trim()));
    filter.until = request.query.one(UNTIL.name, |text| time(text.trim()));
    if filter.outcome.is_some() && !filter.includes_ended() {
        return Err(Rejection::invalid(OUTCOME.name, "only ended sagas have one"));
    }
    let (from, limit) = page(&mut request.query);
    let node = caught_up(request).await?;
    let scan = request.state.scans.run(move |budget| async move {
        node.sagas().find(&filter, &from, limit, &|| budget.is_spent()).await
    });
    found(&SagaList::Page(scan.await??))
}

async fn groups(request: &AdminRequest, filter: SagaFilter) -> Result<SagaGroups, Rejection> {
    let node = caught_up(request).await?;
    let scan = request.state.scans.run(move |budget| async move {
        node.sagas().groups(&filter, &|| budget.is_spent()).await
    });
    Ok(scan.await??)
}

/// Waits for the leader here, so that this wait does not occupy the thread of the scans.
async fn caught_up(request: &AdminRequest) -> Result<Node, Rejection> {
    request.checked()?.node.sagas().catch_up().await?;
    Ok(request.node.clone())
}

fn parse_state(text: &str) -> Result<(Option<SagaState>, SagaScope), String> {
    match &*text.trim().to_lowercase() {
        "failing" => Ok((None, SagaScope::Failing)),
        "all" => Ok((None, SagaScope::All)),
        name => match serde_json::from_value(name.into()) {
            Ok(SagaState::Unknown) | Err(_) => {
                Err(format!("expected {}, got `{text}`", STATE.description))
            }
            Ok(state) => Ok((Some(state), SagaScope::Open)),
        },
    }
}

fn parse_outcome(text: &str) -> Result<&'static str, String> {
    let known = ["reply", "rejection", "fault"]
        .into_iter()
        .find(|outcome| text.trim().eq_ignore_ascii_case(outcome));
    known.ok_or_else(|| format!("expected {}, got `{text}`", OUTCOME.description))
}

fn parse_seen(text: &str) -> Result<SagasSeen, String> {
    text.trim().parse().map_err(|fault: Fault| fault.message().to_owned())
}

fn parse_group(text: &str) -> Result<(), String> {
    let is_cause = text.trim().eq_ignore_ascii_case("cause");
    is_cause.then_some(()).ok_or_else(|| format!("expected `cause`, got `{text}`"))
}
