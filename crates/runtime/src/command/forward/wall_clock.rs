use std::time::Duration;

use bytes::Bytes;
use catga_core::NodeName;
use prost::Message;

use super::wire::{Body, WallClock, encode};
use crate::PeerCalls;

const WAIT: Duration = Duration::from_secs(1);

/// The wall clock of `member` in milliseconds; none if it does not answer.
pub(crate) async fn wall_clock_of(peers: &dyn PeerCalls, member: &NodeName) -> Option<u64> {
    let response = peers.call(member, encode(Body::WallClock(()), WAIT), WAIT).await.ok()?;
    WallClock::decode(response).ok()?.ms
}

pub(crate) fn wall_clock_response(ms: u64) -> Bytes {
    WallClock { ms: Some(ms) }.encode_to_vec().into()
}
