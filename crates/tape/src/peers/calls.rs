//! Sends requests of any size over the courier.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use super::wire::{self, ENVELOPE_BYTES, PeerRequest, PeerResponse, Topic};
use crate::shared::TapeShared;
use crate::{Address, CallError};

/// The longest wait for one response. Couriers add it to their clocks, which must not overflow.
const CALL_TIME_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The size of the largest request or response.
pub(crate) fn message_bytes_max(shared: &TapeShared) -> usize {
    shared.options.entry_bytes_max + (1 << 20)
}

/// The most bytes of a message that go into one call of the courier.
pub(crate) fn part_bytes(shared: &TapeShared) -> usize {
    shared.courier.message_bytes_max() - ENVELOPE_BYTES - shared.name().as_str().len()
}

/// Sends `body`, and returns the response. A rejection by the peer is [`CallError::NotSent`].
pub(crate) async fn call(
    shared: &TapeShared,
    to: &Address,
    topic: Topic,
    mut body: Bytes,
    within: Duration,
) -> Result<Bytes, CallError> {
    let limit = message_bytes_max(shared);
    let part_bytes = part_bytes(shared);
    if body.len() > limit {
        return Err(CallError::NotSent(format!("it exceeds the limit of {limit} bytes")));
    }
    let exchange = Exchange { shared, to, deadline: shared.host.now().saturating_add(within) };
    let mut id = 0;
    let mut offset = 0;
    if body.len() > part_bytes {
        id = shared.split.lock().next_id();
    }
    while body.len() > part_bytes {
        let part =
            PeerRequest { id, offset, has_more: true, ..request(topic, body.split_to(part_bytes)) };
        // The handler gets the request only with its last part.
        exchange.send(part).await.map_err(|error| match error {
            CallError::Unknown(why) => CallError::NotSent(why),
            definite => definite,
        })?;
        offset += part_bytes as u64;
    }
    let mut response = exchange.send(PeerRequest { id, offset, ..request(topic, body) }).await?;
    if response.rest.is_none() {
        return Ok(response.body);
    }
    let mut whole = response.body.to_vec();
    while let Some(id) = response.rest {
        let next =
            exchange.send(PeerRequest { id, ..request(Topic::ResponsePart, Bytes::new()) }).await;
        response =
            next.map_err(|error| CallError::Unknown(format!("a part is missing: {error}")))?;
        whole.extend_from_slice(&response.body);
        if whole.len() > limit {
            return Err(CallError::Unknown(format!("it exceeds the limit of {limit} bytes")));
        }
    }
    Ok(whole.into())
}

/// Sends `body` to all peers at once, and ignores their responses.
pub(crate) async fn tell_all(shared: &TapeShared, topic: Topic, body: Bytes) {
    let peers = shared.members.lock().addresses();
    let within = shared.options.timing.election_timeout;
    let tell = |to| call(shared, to, topic, body.clone(), within);
    join_all(peers.iter().map(tell)).await;
}

fn request(topic: Topic, body: Bytes) -> PeerRequest {
    PeerRequest { topic: topic.into(), body, ..PeerRequest::default() }
}

/// Sends the parts of one request, with a common deadline.
struct Exchange<'a> {
    shared: &'a TapeShared,
    to: &'a Address,
    deadline: Duration,
}

impl Exchange<'_> {
    async fn send(&self, request: PeerRequest) -> Result<PeerResponse, CallError> {
        let shared = self.shared;
        let within = self.deadline.saturating_sub(shared.host.now()).min(CALL_TIME_MAX);
        if within.is_zero() {
            return Err(CallError::NotSent("its deadline has passed".to_owned()));
        }
        let request = PeerRequest {
            name: shared.name().to_string(),
            instance: shared.address().life.0,
            incarnation: shared.incarnation(),
            place: shared.view().cursor.at.place,
            ..request
        };
        let response = shared.courier.call(self.to, wire::encode(&request), within).await?;
        let response: PeerResponse = wire::decode(response).map_err(CallError::Unknown)?;
        if let Some(why) = response.rejection {
            return Err(CallError::NotSent(why));
        }
        if let Some(why) = response.failure {
            return Err(CallError::Unknown(why));
        }
        announce(shared, response.place);
        Ok(response)
    }
}

/// Tells the tape that a peer has read `place`, if this node has not.
pub(crate) fn announce(shared: &TapeShared, place: u64) {
    let is_ahead = place > shared.view().cursor.at.place;
    if is_ahead && let Some((_, tape)) = shared.journal.get() {
        tape.announce(place);
    }
}
