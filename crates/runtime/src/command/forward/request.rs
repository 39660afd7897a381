//! The requests that a node sends to its peers: their kinds, their size limits, and their encoding and decoding.
//!
//! Two kinds have a file of their own:
//!
//! - [`command`] is a command whose handler the receiver is to run.
//! - [`effect`] is an effect that the leader commits without running a handler.

pub(super) mod command;
pub(super) mod effect;

use std::time::Duration;

use bytes::Bytes;
use catga_engine::Effect;
use prost::Message;

use self::command::ForwardedCommand;
use self::effect::read_effect;
use super::order::{ORDER_BYTES_MAX, Order};
use super::question::PeerQuestion;
use super::wire::{self, Body, VERSION, encode};
use crate::command::balance::Announcement;

/// The maximum number of requests in a batch. The leader handles a batch in one task, so a larger batch would leave
/// the leader's other threads idle.
pub(super) const BATCH_REQUESTS_MAX: usize = 64;

/// The maximum total size of the requests in a batch. A larger request is sent by itself.
pub(super) const BATCH_BYTES_MAX: usize = 256 << 10;

/// The maximum size of an encoded batch: the requests, and 8 bytes of protobuf framing for each.
const ENCODED_BATCH_BYTES_MAX: usize = BATCH_BYTES_MAX + BATCH_REQUESTS_MAX * 8;

/// The maximum size of a request without its payload: the name, the context and the session acknowledgements.
const FRAME_BYTES_MAX: usize = 64 << 10;

/// Any decoded request of a peer. Only a `Single` request may be part of a batch.
#[derive(Debug, PartialEq)]
pub(crate) enum IncomingRequest {
    Single(PeerRequest),
    /// Independent requests, not decoded yet.
    Batch(Vec<Bytes>),
    /// Asks for this node's wall clock.
    WallClock,
    /// Asks which events, commands and subscribers this node's release has.
    Release,
    Question(PeerQuestion),
}

/// A decoded request that is answered with a [`ForwardResponse`](super::ForwardResponse).
#[derive(Debug, PartialEq)]
pub(crate) struct PeerRequest {
    pub(crate) body: RequestBody,
    /// The time that was left until the sender's deadline.
    pub(crate) remaining: Duration,
}

/// What a [`PeerRequest`] asks of this node.
#[derive(Debug, PartialEq)]
pub(crate) enum RequestBody {
    /// Run the handler of this command.
    Command(Box<ForwardedCommand>),
    /// Commit this effect, which needs no handler.
    Effect(Box<Effect>),
    /// Report this leader's head (term, applied offset and journal time), and whether this node has the handler of the
    /// named command.
    Head(String),
    /// Commit this effect, whose handler ran on the sender.
    Order(Box<Order>),
    /// Store the sender's announcement (the list of what it can run), and respond with this node's announcement.
    Announce(Option<Box<Announcement>>),
}

/// Why a request cannot be decoded.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum ReadRequestError {
    #[error("it has {0} bytes, and the limit is {1}")]
    TooLarge(usize, usize),
    #[error("it is malformed: {0}")]
    Malformed(String),
    #[error(
        "it has version {0} of the protocol between nodes, and this node supports {VERSION}; \
         stop all nodes, and start them with one build"
    )]
    UnknownVersion(u32),
}

/// Encodes the request for the leader's head, which also asks whether the leader has the handler of `command`.
pub(crate) fn head_request(command: &str, remaining: Duration) -> Bytes {
    encode(Body::Head(command.to_owned()), remaining)
}

/// Encodes the request for a member's announcement. The request carries `own`, the announcement of this node.
pub(crate) fn announce_request(own: Option<Announcement>, remaining: Duration) -> Bytes {
    let announced = wire::Announced { announcement: own.map(Box::new), head: None };
    encode(Body::Announce(announced), remaining)
}

/// Joins encoded requests into a batch. `remaining` is the time until the latest of their deadlines.
pub(super) fn batch_request(
    requests: impl IntoIterator<Item = Bytes>,
    remaining: Duration,
) -> Bytes {
    let parts = requests.into_iter().collect();
    encode(Body::Batch(wire::Batch { parts }), remaining)
}

impl IncomingRequest {
    /// Decodes a request with a payload of at most `payload_max` bytes, or a batch of such requests.
    pub(crate) fn decode(bytes: Bytes, payload_max: usize) -> Result<Self, ReadRequestError> {
        // The size limit depends on the kind of the request, which is known only after decoding. So the size is checked
        // three times: against the limit of an `Order` (the largest), of a batch, and of a single request.
        let single_max = payload_max + FRAME_BYTES_MAX;
        let batch_max = single_max.max(ENCODED_BATCH_BYTES_MAX);
        let order_max = batch_max.max(ORDER_BYTES_MAX);
        let length = bytes.len();
        if length > order_max {
            return Err(ReadRequestError::TooLarge(length, single_max));
        }

        let decoded = wire::Request::decode(bytes);
        let is_order = matches!(&decoded, Ok(wire::Request { body: Some(Body::Order(_)), .. }));
        if length > batch_max && !is_order {
            return Err(ReadRequestError::TooLarge(length, single_max));
        }
        let request = decoded.map_err(malformed)?;
        if request.version != VERSION {
            return Err(ReadRequestError::UnknownVersion(request.version));
        }

        let remaining = Duration::from_micros(request.remaining_us);
        let body = match request.body {
            Some(Body::Batch(wire::Batch { parts })) if parts.len() > BATCH_REQUESTS_MAX => {
                return Err(malformed(format!(
                    "a batch of {} requests exceeds {BATCH_REQUESTS_MAX}",
                    parts.len()
                )));
            }
            Some(Body::Batch(wire::Batch { parts })) => return Ok(Self::Batch(parts)),
            Some(Body::Order(order)) => {
                RequestBody::Order(Box::new(Order::read(&order).map_err(malformed)?))
            }
            Some(Body::Announce(announced)) => RequestBody::Announce(announced.announcement),
            // Only the kinds above may exceed the limit of a single request.
            _ if length > single_max => return Err(ReadRequestError::TooLarge(length, single_max)),
            Some(Body::Command(command)) => {
                let command = ForwardedCommand::read(command, remaining).map_err(malformed)?;
                RequestBody::Command(Box::new(command))
            }
            Some(Body::Effect(entry)) => RequestBody::Effect(Box::new(read_effect(&entry)?)),
            Some(Body::Head(command)) => RequestBody::Head(command),
            Some(Body::WallClock(())) => return Ok(Self::WallClock),
            Some(Body::Release(())) => return Ok(Self::Release),
            Some(Body::Question(question)) => {
                return Ok(Self::Question(PeerQuestion::read(question, remaining)));
            }
            None => return Err(malformed("its kind is unknown to this node")),
        };
        Ok(Self::Single(PeerRequest { body, remaining }))
    }
}

impl PeerRequest {
    /// Decodes one request of a batch. Fails with `Malformed` for a kind of request that is not allowed in a batch.
    pub(crate) fn decode(bytes: Bytes, payload_max: usize) -> Result<Self, ReadRequestError> {
        match IncomingRequest::decode(bytes, payload_max)? {
            IncomingRequest::Single(request) => Ok(request),
            IncomingRequest::WallClock => Err(malformed("it asks for the clock within a batch")),
            IncomingRequest::Release => Err(malformed("it asks for the release within a batch")),
            IncomingRequest::Question(_) => Err(malformed("it asks a question within a batch")),
            IncomingRequest::Batch(_) => Err(malformed("it is a batch within a batch")),
        }
    }
}

fn malformed(why: impl ToString) -> ReadRequestError {
    ReadRequestError::Malformed(why.to_string())
}
