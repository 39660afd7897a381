use std::time::Duration;

use bytes::Bytes;
use catga_core::NodeName;
use prost::Message;

use super::wire::{Body, WallClock, encode};
use super::{ForwardResponse, head_request};
use crate::PeerCalls;

const WAIT: Duration = Duration::from_secs(1);

/// The wall clock of `member` in milliseconds; none if it does not answer.
pub(crate) async fn wall_clock_of(peers: &dyn PeerCalls, member: &NodeName) -> Option<u64> {
    let response = peers.call(member, encode(Body::WallClock(()), WAIT), WAIT).await.ok()?;
    WallClock::decode(response).ok()?.ms
}

/// The journal time and the wall clock of `leader` in milliseconds; none if it does not answer as the leader. A clock
/// that its build does not report is zero.
pub(crate) async fn clocks_of_leader(
    peers: &dyn PeerCalls,
    leader: &NodeName,
) -> Option<(u64, u64)> {
    let response = peers.call(leader, head_request("", WAIT), WAIT).await.ok()?;
    let journal_ms = match ForwardResponse::decode(response).ok()? {
        ForwardResponse::Head(head) => head.time_ms,
        ForwardResponse::Failed { retry: false, .. } => 0,
        _ => return None,
    };
    Some((journal_ms, wall_clock_of(peers, leader).await.unwrap_or(0)))
}

pub(crate) fn wall_clock_response(ms: u64) -> Bytes {
    WallClock { ms: Some(ms) }.encode_to_vec().into()
}
