//! Lists subscribers, gets paused ones going, and removes or hands over those of former releases.

use axum::extract::Path;
use axum::http::Method;
use axum::response::Response;
use catga_core::{Each, Fault, FaultCode};
use catga_runtime::{
    FindingCode, HistoryCursor, Node, OwnerlessSubscriber, SubscriberState, SubscriberStatus,
};
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use super::AdminState;
use super::request::AdminRequest;
use crate::Role;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::schema::json::named;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 5] {
    [
        (LIST, handler(list)),
        (REMOVE, handler(remove)),
        (HAND_OVER, handler(hand_over)),
        (RESUME, handler(resume)),
        (SKIP, handler(skip)),
    ]
}

/// By these words the dashboard tells an ended pause from other conflicts. Never change them.
const PAUSE_ENDED: &str = "an earlier request";

const SUBSCRIBER: (&str, &str) = ("subscriber", "The name of the subscriber");

const EVENT: QueryParam = QueryParam {
    name: "event",
    kind: ParamType::Text,
    description: "Its `pausedAt`; unless it is paused at this event, the status is 409",
};

const NODE: QueryParam = QueryParam {
    name: "node",
    kind: ParamType::Text,
    description: "The `node` of the list; at any other node the status is 409",
};

const LIST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/subscribers",
    name: "ListSubscribers",
    summary: "Lists the subscribers and bridges of this node, and those without an owner",
    for_operators: true,
    role: Some(Role::Viewer),
    params: &[],
    query: &[],
    takes_body: false,
    status: "200",
    answer: "The subscribers",
    reply: Some(named::<Subscribers>),
};

const REMOVE: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/subscribers/{subscriber}",
    name: "RemoveSubscriber",
    summary: "Deletes the cursor and the dead letters of a subscriber that the program no longer has",
    params: &[SUBSCRIBER],
    status: "204",
    answer: "Done",
    reply: None,
    role: None,
    ..LIST
};

const HAND_OVER: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/subscribers/{subscriber}/hand-over/{successor}",
    name: "HandOverSubscriber",
    summary: "Gives the cursor and the dead letters of a former subscriber to its successor",
    params: &[SUBSCRIBER, ("successor", "The name of a subscriber of this node")],
    answer: "The request is recorded",
    ..REMOVE
};

const RESUME: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/subscribers/{subscriber}/resume",
    name: "ResumeSubscriber",
    summary: "Resumes a subscriber that is paused on this node",
    query: &[EVENT, NODE],
    role: Some(Role::Operator),
    ..REMOVE
};

const SKIP: BuiltIn = BuiltIn {
    path: "/cluster/subscribers/{subscriber}/skip",
    name: "SkipEventOfSubscriber",
    summary: "Resumes a subscriber that is paused on this node, after the event at which it paused",
    ..RESUME
};

/// The subscribers and bridges of a node, and those without an owner.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaSubscribers)]
struct Subscribers {
    /// Those of this node come first.
    items: Vec<Subscriber>,
    /// The name of this node.
    node: String,
}

/// A subscriber or a bridge. Its numbers are null unless this node delivers its events.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = CatgaSubscriber)]
struct Subscriber {
    /// Its name.
    name: String,
    /// `cluster` if one node delivers its events, or `node` if each does.
    each: &'static str,
    /// `running`, `retrying`, `paused`, `idle`, or `ownerless` if no node has it.
    state: &'static str,
    /// The effects after its cursor.
    #[schema(required)]
    behind: Option<u64>,
    /// The events that it could not process.
    #[schema(required)]
    dead_letters: Option<usize>,
    /// The events that wait behind dead letters.
    #[schema(required)]
    waiting: Option<usize>,
    /// The events that have failed, and are retried while other streams go on.
    #[schema(required)]
    deferred: Option<usize>,
    /// The last error. A viewer does not get it.
    error: Option<String>,
    /// The event at which it is paused on this node. A viewer does not get it.
    paused_at: Option<String>,
}

/// What a viewer gets of a [`Subscriber`].
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ViewerSubscriber {
    name: String,
    each: &'static str,
    state: &'static str,
    behind: Option<u64>,
    dead_letters: Option<usize>,
    waiting: Option<usize>,
    deferred: Option<usize>,
}

impl From<Subscriber> for ViewerSubscriber {
    fn from(subscriber: Subscriber) -> Self {
        let Subscriber { name, each, state, behind, dead_letters, waiting, deferred, .. } =
            subscriber;
        Self { name, each, state, behind, dead_letters, waiting, deferred }
    }
}

async fn list(request: AdminRequest) -> Response {
    let read = async {
        let ownerless = request.node.ownerless_subscribers().await?.into_iter().map(ownerless_item);
        let items: Vec<_> = request.node.subscribers().iter().map(item).chain(ownerless).collect();
        let node = request.node.name().to_string();
        if request.is_viewer() {
            let items: Vec<_> = items.into_iter().map(ViewerSubscriber::from).collect();
            return Ok(json!({ "items": items, "node": node }));
        }
        Ok(json!(Subscribers { items, node }))
    };
    request.found(read).await
}

fn item(status: &SubscriberStatus) -> Subscriber {
    let (state, error) = match &status.state {
        SubscriberState::Idle => ("idle", None),
        SubscriberState::Retrying { error, .. } => ("retrying", Some(error)),
        SubscriberState::Paused { error } => ("paused", Some(error)),
        _ => ("running", None),
    };
    // Only the owner has current numbers.
    let known = |number: usize| status.is_owner.then_some(number);
    Subscriber {
        name: status.name.to_owned(),
        each: each(status.each),
        state,
        behind: status.is_owner.then_some(status.behind),
        dead_letters: known(status.dead_letters),
        waiting: known(status.parked),
        deferred: known(status.deferred),
        error: error.or(status.deferred_error.as_ref().filter(|_| status.is_owner)).cloned(),
        paused_at: status.paused_at.map(|event| event.to_string()),
    }
}

fn ownerless_item(subscriber: OwnerlessSubscriber) -> Subscriber {
    Subscriber {
        name: subscriber.name,
        each: each(subscriber.each),
        state: "ownerless",
        behind: None,
        dead_letters: Some(subscriber.dead_letters),
        waiting: Some(subscriber.parked),
        deferred: Some(0),
        error: None,
        paused_at: None,
    }
}

fn each(each: Each) -> &'static str {
    if each == Each::Cluster { "cluster" } else { "node" }
}

async fn remove(Path(name): Path<String>, request: AdminRequest) -> Response {
    request.recorded(request.node.remove_subscriber(&name)).await
}

async fn hand_over(
    Path((name, successor)): Path<(String, String)>,
    request: AdminRequest,
) -> Response {
    request.recorded(request.node.hand_over_subscriber(&name, &successor)).await
}

async fn resume(Path(name): Path<String>, mut request: AdminRequest) -> Response {
    let (seen, node) = (SeenPause::of(&mut request), &request.node);
    let resume = async {
        seen.check_node(node)?;
        if let Some(held) =
            node.health().findings.into_iter().find(|it| it.code == FindingCode::JobsHeld.as_str())
        {
            return Err(Fault::new(FaultCode::WrongState, held.message));
        }
        match seen.event {
            Some(event) => check_paused_at(node.resume_subscriber_at(&name, event), &name, event),
            None => check_paused(node.resume_subscriber(&name), &name, "paused"),
        }
    };
    request.recorded(resume).await
}

async fn skip(Path(name): Path<String>, mut request: AdminRequest) -> Response {
    let (seen, node) = (SeenPause::of(&mut request), &request.node);
    let skip = async {
        seen.check_node(node)?;
        match seen.event {
            Some(event) => check_paused_at(node.skip_event_at(&name, event), &name, event),
            None => check_paused(node.skip_event(&name), &name, "paused at an event"),
        }
    };
    request.recorded(skip).await
}

/// The pause that the operator has seen. A request may arrive twice, late, or through a proxy at another node.
struct SeenPause {
    event: Option<HistoryCursor>,
    node: Option<String>,
}

impl SeenPause {
    fn of(request: &mut AdminRequest) -> Self {
        let parse = |text: &str| text.parse().map_err(|error| format!("`{text}` is {error}"));
        Self { event: request.query.one(EVENT.name, parse), node: request.query.text(NODE.name) }
    }

    fn check_node(&self, node: &Node) -> Result<(), Fault> {
        let own = node.name();
        match &self.node {
            Some(wanted) if wanted != own.as_str() => {
                let message = format!("this is the node `{own}`; send the request to `{wanted}`");
                Err(Fault::new(FaultCode::WrongState, message))
            }
            _ => Ok(()),
        }
    }
}

fn check_paused_at(was_paused: bool, name: &str, event: HistoryCursor) -> Result<(), Fault> {
    was_paused.then_some(()).ok_or_else(|| {
        let message = format!(
            "no subscriber `{name}` is paused at the event {event} on this node; {PAUSE_ENDED} may have ended the pause"
        );
        Fault::new(FaultCode::WrongState, message)
    })
}

fn check_paused(was_paused: bool, name: &str, paused: &str) -> Result<(), Fault> {
    was_paused.then_some(()).ok_or_else(|| {
        let message = format!(
            "no subscriber `{name}` is {paused} on this node; ask the node whose health reports the pause"
        );
        Fault::new(FaultCode::WrongState, message)
    })
}

#[cfg(test)]
mod tests {
    use super::PAUSE_ENDED;

    #[test]
    fn the_dashboard_looks_for_the_mark_of_an_ended_pause() {
        let page =
            include_str!("../../../../dashboard/src/views/deliveries/SubscriberActions.svelte");
        assert!(page.contains(&format!("includes('{PAUSE_ENDED}')")));
    }
}
