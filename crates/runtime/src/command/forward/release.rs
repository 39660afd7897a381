//! Asks a member which event schemas and subscribers its release has.

use std::time::Duration;

use bytes::Bytes;
use catga_core::NodeName;
use prost::Message;

use super::ForwardResponse;
use super::wire::{Body, Command, Id, ReleaseResponse, SubscriberNames, encode};
use crate::PeerCalls;
use crate::command::releases::Release;

const WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) enum ReleaseAnswer {
    Announced {
        release: Release,
        reason_to_yield: Option<String>,
    },
    /// The member does not know the request.
    FormerBuild,
    Stopping,
    Silent,
}

pub(crate) async fn release_of(peers: &dyn PeerCalls, member: &NodeName) -> ReleaseAnswer {
    let Ok(response) = peers.call(member, encode(Body::Release(()), WAIT), WAIT).await else {
        return ReleaseAnswer::Silent;
    };
    if let Ok(ReleaseResponse { release: Some(release), reason_to_yield, .. }) =
        Message::decode(response.clone())
    {
        return ReleaseAnswer::Announced { release, reason_to_yield };
    }
    let is_stopping = |response| {
        matches!(ForwardResponse::decode(response), Ok(ForwardResponse::Failed { retry: true, .. }))
    };
    if is_stopping(response) {
        return ReleaseAnswer::Stopping;
    }
    // An older build reports draining only for request kinds that it knows, so send a probe.
    match peers.call(member, probe(), WAIT).await.map(is_stopping) {
        Ok(true) => ReleaseAnswer::Stopping,
        Ok(false) => ReleaseAnswer::FormerBuild,
        Err(_) => ReleaseAnswer::Silent,
    }
}

/// The subscribers of `member` with `each = "cluster"`; none if it does not answer, or runs an older build.
pub(crate) async fn subscribers_of(
    peers: &dyn PeerCalls,
    member: &NodeName,
) -> Option<Vec<String>> {
    Some(ask_release(peers, member).await?.subscribers?.names)
}

/// Whether `member` reads a queue of dead letters with its changes, and with ranges. None if it does not answer.
pub(crate) async fn queue_forms_of(
    peers: &dyn PeerCalls,
    member: &NodeName,
) -> Option<(bool, bool)> {
    let answer = ask_release(peers, member).await?.subscribers.unwrap_or_default();
    Some((answer.reads_queue_changes, answer.reads_parked_ranges))
}

async fn ask_release(peers: &dyn PeerCalls, member: &NodeName) -> Option<ReleaseResponse> {
    let response = peers.call(member, encode(Body::Release(()), WAIT), WAIT).await.ok()?;
    ReleaseResponse::decode(response).ok()
}

/// A command without a name. Every build decodes it, and none has a handler for it.
fn probe() -> Bytes {
    let id = Some(Id { session: 0, sequence: 0 });
    encode(Body::Command(Command { id, ..Command::default() }), WAIT)
}

pub(crate) fn release_response(
    release: &Release,
    reason_to_yield: Option<String>,
    subscribers: Vec<String>,
) -> Bytes {
    let subscribers = Some(SubscriberNames {
        names: subscribers,
        reads_queue_changes: true,
        reads_parked_ranges: true,
    });
    ReleaseResponse { release: Some(release.clone()), reason_to_yield, subscribers }
        .encode_to_vec()
        .into()
}
