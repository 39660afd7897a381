//! Lists subscribers, gets paused ones going, and removes or hands over those of former releases.

use axum::http::Method;
use catga_operator_api::subscribers::{Subscriber, Subscribers, ViewerSubscribers};
use catga_runtime::{
    FindingCode, HistoryCursor, OwnerlessSubscriber, Pausable, SubscriberState, SubscriberStatus,
};
use catga_vocabulary::{Each, Fault, FaultCode};

use super::history::rejection::Rejection;
use super::request::{AdminRequest, AdminRoute, Answer, done, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[
    (LIST, |request| Box::pin(list(request))),
    (REMOVE, |request| Box::pin(remove(request))),
    (HAND_OVER, |request| Box::pin(hand_over(request))),
    (RESUME, |request| Box::pin(resume(request))),
    (SKIP, |request| Box::pin(skip(request))),
];

/// By these words the dashboard tells an ended pause from other conflicts. Never change them.
const PAUSE_ENDED: &str = "an earlier request";

const SUBSCRIBER: (&str, &str) = ("subscriber", "The name of the subscriber");

const EVENT: QueryParam = QueryParam::text(
    "event",
    "Its `pausedAt`; unless it is paused at this event, the status is 409",
);

const NODE: QueryParam =
    QueryParam::text("node", "The `node` of the list; at any other node the status is 409");

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/subscribers",
    name: "ListSubscribers",
    summary: "Lists the subscribers and bridges of this node, and those without an owner",
    role: Some(Role::Viewer),
    answer: "The subscribers",
    reply: Reply::Named(named!(Subscribers, "CatgaSubscribers")),
    ..BuiltIn::FOR_OPERATORS
};

const REMOVE: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/subscribers/{subscriber}",
    name: "RemoveSubscriber",
    summary: "Deletes the cursor and the dead letters of a subscriber that the program no longer has",
    params: &[SUBSCRIBER],
    status: "204",
    answer: "Done",
    reply: Reply::Empty,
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
    summary: "Resumes a subscriber that is paused on this node, or by an operator",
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

async fn list(request: &mut AdminRequest) -> Answer {
    let ownerless = request.checked()?.node.ownerless_subscribers().await?;
    let mut items: Vec<_> = request.node.subscribers().iter().map(item).collect();
    items.extend(ownerless.into_iter().map(ownerless_item));
    let all = Subscribers { items, node: request.node.name().to_string() };
    if request.is_viewer() { found(&ViewerSubscribers::from(all)) } else { found(&all) }
}

fn item(status: &SubscriberStatus) -> Subscriber {
    let (state, error) = match &status.state {
        SubscriberState::Idle => ("idle", None),
        SubscriberState::Retrying { error, .. } => ("retrying", Some(error)),
        SubscriberState::Paused { error } => ("paused", Some(error)),
        SubscriberState::PausedByOperator => ("paused-by-operator", None),
        _ => ("running", None),
    };
    // A paused inbox does not ask its broker, and so counts no messages.
    let may_be_uncounted = status.state == SubscriberState::PausedByOperator && status.behind == 0;
    // Only the owner has current numbers.
    let known = |number: usize| status.is_owner.then_some(number);
    let deferred_error = if status.is_owner { status.deferred_error.as_ref() } else { None };
    Subscriber {
        name: status.name.to_owned(),
        each: each(status.each),
        state: state.to_owned(),
        behind: (status.is_owner && !may_be_uncounted).then_some(status.behind),
        backlog_age_s: status.backlog_age.map(|age| age.as_secs()),
        dead_letters: known(status.dead_letters),
        waiting: known(status.parked),
        deferred: known(status.deferred),
        error: error.or(deferred_error).cloned(),
        paused_at: status.paused_at.map(|event| event.to_string()),
    }
}

fn ownerless_item(subscriber: OwnerlessSubscriber) -> Subscriber {
    Subscriber {
        name: subscriber.name,
        each: each(subscriber.each),
        state: "ownerless".to_owned(),
        behind: None,
        backlog_age_s: None,
        dead_letters: Some(subscriber.dead_letters),
        waiting: Some(subscriber.parked),
        deferred: Some(0),
        error: None,
        paused_at: None,
    }
}

fn each(each: Each) -> String {
    String::from(if each == Each::Cluster { "cluster" } else { "node" })
}

async fn remove(request: &mut AdminRequest) -> Answer {
    done(request.checked()?.node.remove_subscriber(&request.param("subscriber")).await)
}

async fn hand_over(request: &mut AdminRequest) -> Answer {
    let name = request.param("subscriber");
    let successor = request.param("successor");
    done(request.checked()?.node.hand_over_subscriber(&name, &successor).await)
}

async fn resume(request: &mut AdminRequest) -> Answer {
    let seen = seen_pause(request)?;
    let name = request.param("subscriber");
    let node = &request.node;
    // Ending a pause on this node needs no leader.
    let is_stuck = |status: &SubscriberStatus| {
        status.name == name && matches!(status.state, SubscriberState::Paused { .. })
    };
    if seen.is_none()
        && (node.pauses().contains(Pausable::Subscriber, &name)
            || !node.subscribers().iter().any(is_stuck))
        && node.pauses().resume(Pausable::Subscriber, &name).await?
    {
        node.resume_subscriber(&name);
        return done(Ok(()));
    }
    let mut findings = node.health().findings.into_iter();
    if let Some(held) = findings.find(|finding| finding.code == FindingCode::JobsHeld.as_str()) {
        return Err(Fault::new(FaultCode::WrongState, held.message).into());
    }
    done(match seen {
        Some(event) => check_paused_at(node.resume_subscriber_at(&name, event), &name, event),
        None => check_paused(node.resume_subscriber(&name), &name, "paused"),
    })
}

async fn skip(request: &mut AdminRequest) -> Answer {
    let seen = seen_pause(request)?;
    let name = request.param("subscriber");
    let node = &request.node;
    done(match seen {
        Some(event) => check_paused_at(node.skip_event_at(&name, event), &name, event),
        None => check_paused(node.skip_event(&name), &name, "paused at an event"),
    })
}

/// The pause that the operator has seen. A request may arrive twice, late, or through a proxy at another node.
fn seen_pause(request: &mut AdminRequest) -> Result<Option<HistoryCursor>, Rejection> {
    let parse = |text: &str| text.parse().map_err(|error| format!("`{text}` is {error}"));
    let event = request.query.one(EVENT.name, parse);
    let node = request.query.text(NODE.name);
    let own = request.checked()?.node.name();
    match node {
        Some(wanted) if wanted != own.as_str() => {
            let message = format!("this is the node `{own}`; send the request to `{wanted}`");
            Err(Fault::new(FaultCode::WrongState, message).into())
        }
        _ => Ok(event),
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
