//! The history for operators: events, streams, and former states of aggregates.
//!
//! Services often use these paths, so they are not reserved: a route of the program shadows the built-in route. The
//! dashboard and the command line therefore read the history below `/cluster/history/`.

mod aggregates;
mod difference;
#[cfg(test)]
mod fuzz;
mod live;
pub(super) mod names;
mod origins;
pub(crate) mod parameters;
pub(super) mod rejection;
pub(super) mod searches;
mod state_json;
pub(super) mod states;
mod views;

use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use catga_host::timeout;
use catga_monitor::CauseTrees;
use catga_operator_api::history::{Effect, EventList};
use catga_runtime::{Events, HistoryCursor, Node};
use catga_vocabulary::{Fault, Offset, Position, StreamName};
use tokio::sync::Semaphore;

pub(crate) use self::aggregates::Aggregates;
use self::names::existing_stream;
use self::parameters::Parameters;
use self::rejection::Rejection;
use self::views::EventViews;
use super::request::{AdminRequest, AdminRoute, Answer, found};
use crate::Role;
use crate::base::drain::DrainState;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::response::sse;
use crate::schema::built_in::named;

/// The default page size.
const LIMIT: usize = 100;

/// How long a request waits for the acknowledged events, before it reads what this node has.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);

/// The state of the history routes.
pub(super) struct HistoryState {
    aggregates: Arc<Aggregates>,
    live_readers: Arc<Semaphore>,
    drain: DrainState,
    trees: CauseTrees,
}

impl HistoryState {
    pub(super) fn new(aggregates: Aggregates, drain: DrainState) -> Self {
        let live_readers = Arc::new(Semaphore::new(live::READERS_MAX));
        Self { aggregates: Arc::new(aggregates), live_readers, drain, trees: CauseTrees::default() }
    }
}

pub(super) const ROUTES: &[AdminRoute] = &[
    (EVENTS, |request| Box::pin(events(request))),
    (STREAM, |request| Box::pin(stream(request))),
    (OPERATOR_EVENTS, |request| Box::pin(events(request))),
    (EFFECT, |request| Box::pin(effect(request))),
];

const NAME: QueryParam = QueryParam::text("name", "Events of this name; repeatable");
const TAG: QueryParam =
    QueryParam::text("tag", "Events with this tag, such as `sku/tea`; repeatable");
const CORRELATION: QueryParam =
    QueryParam::text("correlation", "Events of commands with this correlation id");
const SINCE: QueryParam =
    QueryParam::text("since", "Events of this time and later, such as `2026-11-21T09:30:00Z`");
const AFTER: QueryParam = QueryParam::text("after", "Events after this position");
const BEFORE: QueryParam = QueryParam::text("before", "Events before this position");
const BACKWARDS: QueryParam =
    QueryParam::flag("backwards", "The newest events first; not for live events");
const MOST: QueryParam =
    QueryParam::up_to("limit", 1000, "At most so many events: 1 to 1000, by default 100");

const EVENTS: BuiltIn = BuiltIn {
    path: "/events",
    name: "HistoryOfAll",
    summary: "Reads recorded events; with `Accept: text/event-stream` live",
    role: Some(Role::Reader),
    query: &[
        QueryParam::text("stream", "Events of this stream, such as `order/17`"),
        QueryParam::text("version", "Events of that stream from this version on; not with `after`"),
        NAME,
        TAG,
        CORRELATION,
        SINCE,
        AFTER,
        BEFORE,
        BACKWARDS,
        MOST,
    ],
    answer: "The events, and where the next ones are",
    reply: Reply::Named(named!(EventList, "HistoryPage")),
    ..BuiltIn::FOR_OPERATORS
};

const STREAM: BuiltIn = BuiltIn {
    path: "/streams/{category}/{key}",
    name: "HistoryOfStream",
    summary: "Reads the events of one stream; with `Accept: text/event-stream` live",
    params: &[CATEGORY, KEY],
    query: &[NAME, TAG, CORRELATION, SINCE, AFTER, BEFORE, BACKWARDS, MOST],
    ..EVENTS
};

const CATEGORY: (&str, &str) = ("category", "The category of the stream, such as `order`");
const KEY: (&str, &str) =
    ("key", "The key of the stream; the parts of a key of several are joined by `/`");

const EFFECT: BuiltIn = BuiltIn {
    path: "/cluster/history/events/{position}",
    name: "CatgaEffect",
    summary: "Reads the events that one command recorded",
    params: &[("position", "The position of the events")],
    query: &[],
    answer: "The events at the position",
    reply: Reply::Named(named!(Effect, "HistoryEffect")),
    ..EVENTS
};

const OPERATOR_EVENTS: BuiltIn =
    BuiltIn { path: "/cluster/history/events", name: "CatgaEvents", ..EVENTS };

/// Lets the next reads see each acknowledged event, if a leader confirms that soon. An operator must also see the
/// history without a quorum.
pub(super) async fn try_catch_up(node: &Node) {
    let _ = timeout(&**node.host(), CATCH_UP_WAIT, Box::pin(node.catch_up())).await;
}

async fn events(request: &mut AdminRequest) -> Answer {
    try_catch_up(&request.node).await;
    let mut parameters = Parameters::of(&request.head);
    let mut events = kept_events(&request.node);
    let mut version = None;
    if let Some(stream) = stream_in(&request.node, &mut parameters, &request.head).await? {
        events = events.stream_named(stream);
        version = parameters.one("version", parameters::version);
    }
    read(events, version, parameters, request).await
}

/// An operator looks at what the journal still has, from any place.
fn kept_events(node: &Node) -> Events {
    node.events().all_tenants().even_if_incomplete()
}

/// Skips the `events` of a stream that are before `version`.
async fn from_version(mut events: Events, version: u64) -> Result<Events, Fault> {
    loop {
        let page = events.page(1000).await?;
        let earlier = page.events.partition_point(|event| event.meta.version < version);
        if let Some(last) = page.events[..earlier].last() {
            events = events.after(last);
        }
        if earlier < page.events.len() || !page.has_more {
            return Ok(events);
        }
        events = events.resume(page.next);
    }
}

/// The parameter `stream`. Blanks around it count only if a stream has them.
async fn stream_in(
    node: &Node,
    parameters: &mut Parameters,
    request: &Parts,
) -> Result<Option<StreamName>, Fault> {
    let Some(trimmed) = parameters.text("stream") else { return Ok(None) };
    if let Some(exact) =
        Parameters::untrimmed(request).text("stream").filter(|exact| *exact != trimmed)
    {
        let exact = names::stream_named(node, &exact).await?;
        if names::has_any(node.events().all_tenants().stream_named(exact.clone())).await? {
            return Ok(Some(exact));
        }
    }
    names::stream_named(node, &trimmed).await.map(Some)
}

async fn stream(request: &mut AdminRequest) -> Answer {
    try_catch_up(&request.node).await;
    let stream =
        existing_stream(&request.node, &request.param("category"), &request.param("key")).await?;
    let events = kept_events(&request.node).stream_named(stream);
    read(events, None, Parameters::of(&request.head), request).await
}

async fn effect(request: &mut AdminRequest) -> Answer {
    try_catch_up(&request.node).await;
    Parameters::of(&request.head).finish()?;
    let place = parameters::cursor(&request.param("position"))
        .map_err(|why| Rejection::invalid("position", why))?;
    let position = place.position();
    let offset = place.position().offset;
    let applied = request.node.position();
    if offset == Offset::ZERO || offset > applied.offset {
        let what =
            format!("nothing is recorded at {position}: this node has applied up to {applied}");
        // `events` fails with a better error if the position belongs to another incarnation.
        kept_events(&request.node).after(position).page(1).await?;
        return Err(Rejection::Missing(what));
    }
    let beside = |offset| Position { offset: Offset(offset), ..position };
    let mut events =
        kept_events(&request.node).after(beside(offset.0 - 1)).before(beside(offset.0 + 1));
    let mut all = Vec::new();
    let mut views = EventViews::default();
    loop {
        let page = events.page(1000).await?;
        let is_wanted = |index| place.index().is_none_or(|wanted| wanted == index);
        for event in page.events.iter().filter(|event| is_wanted(event.meta.index)) {
            all.push(views.of(&request.node, event).await);
        }
        if !page.has_more {
            break;
        }
        events = events.resume(page.next);
    }
    found(&Effect { position: position.to_string(), events: all })
}

/// Answers with a page of `events`, or with a live stream if the client asks for it.
async fn read(
    mut events: Events,
    version: Option<u64>,
    mut parameters: Parameters,
    request: &AdminRequest,
) -> Answer {
    for name in parameters.texts("name") {
        events = events.named(name);
    }
    for tag in parameters.texts("tag") {
        events = events.operators_tag(names::tag(&request.node, &tag).await?);
    }
    if let Some(correlation) = parameters.text("correlation") {
        events = events.correlation(correlation);
    }
    if let Some(since) = parameters.one("since", parameters::time) {
        events = events.since(since);
    }
    if let Some(after) = parameters.one("after", parameters::cursor) {
        if version.is_some() {
            return Err(Rejection::invalid("version", "excludes `after`"));
        }
        events = events.after(after);
    } else if let Some(version) = version {
        events = request.state.scans.run(move |_| from_version(events, version)).await??;
    }
    if let Some(before) = parameters.one("before", parameters::cursor) {
        events = events.before(before);
    }
    let is_back = parameters.flag("backwards");
    if is_back {
        events = events.backwards();
    }
    let limit = parameters.one("limit", parameters::limit).unwrap_or(LIMIT);
    let next = parameters.finish()?;
    if sse::is_preferred(&request.head.headers) {
        if is_back {
            // A reconnecting client would get the same events again.
            let why = "live events come oldest first: leave it out, or read pages without \
                           `Accept: text/event-stream`";
            return Err(Rejection::invalid("backwards", why));
        }
        return live::respond(request, events);
    }
    let page = events.page(limit).await?;
    let next = next.with(if is_back { "before" } else { "after" }, page.next);
    let mut events = Vec::new();
    let mut views = EventViews::default();
    for event in &page.events {
        events.push(views.of(&request.node, event).await);
    }
    found(&EventList { events, next, has_more: page.has_more })
}

/// The query parameters of a request, used to build the link to the next page.
pub(super) struct NextPage(Vec<(String, String)>);

impl NextPage {
    /// Returns the relative URL of the next page, with `bound` set to `next`. `after` also replaces `version`.
    fn with(self, bound: &str, next: HistoryCursor) -> String {
        let mut query = form_urlencoded::Serializer::new("?".to_owned());
        let is_replaced = |name: &str| name == bound || (name == "version" && bound == "after");
        query.extend_pairs(self.0.iter().filter(|(name, _)| !is_replaced(name)));
        query.append_pair(bound, &next.to_string());
        query.finish()
    }
}
