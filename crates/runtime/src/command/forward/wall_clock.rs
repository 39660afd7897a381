//! Reads the clocks of peers: the wall clock of any member, and the journal time of the leader.
//!
//! Journal time is the number of milliseconds that the monotonic clocks of all leaders so far have counted.

use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::NodeName;
use prost::Message;

use super::wire::{Body, WallClock, encode};
use super::{ForwardResponse, head_request};
use crate::PeerCalls;

/// How long each request waits for its response.
const WAIT: Duration = Duration::from_secs(1);

/// The wall clock of `member` in milliseconds; `None` if the member does not answer.
pub(crate) async fn wall_clock_of(peers: &dyn PeerCalls, member: &NodeName) -> Option<u64> {
    let request = encode(Body::WallClock(()), WAIT);
    let response = peers.call(member, request, WAIT).await.ok()?;
    WallClock::decode(response).ok()?.ms
}

/// The clocks of the leader.
pub(crate) struct LeaderClocks {
    pub(crate) journal_ms: u64,
    /// Zero if the request for the wall clock got no response.
    pub(crate) wall_ms: u64,
}

/// Asks `leader` for its clocks. `None` if the node does not answer, or does not lead.
pub(crate) async fn clocks_of_leader(
    peers: &dyn PeerCalls,
    leader: &NodeName,
) -> Option<LeaderClocks> {
    let response = peers.call(leader, head_request("", WAIT), WAIT).await.ok()?;
    let Ok(ForwardResponse::Head(head)) = ForwardResponse::decode(response) else { return None };
    let wall_ms = wall_clock_of(peers, leader).await.unwrap_or(0);
    Some(LeaderClocks { journal_ms: head.time_ms, wall_ms })
}

/// Encodes the response that [`wall_clock_of`] reads. `ms` is this node's wall clock.
pub(crate) fn wall_clock_response(ms: u64) -> Bytes {
    WallClock { ms: Some(ms) }.encode_to_vec().into()
}
