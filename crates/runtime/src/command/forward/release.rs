//! Asks a member about its release: the event schemas, commands and subscribers of the program that it runs. This file
//! also encodes the member's response.
//!
//! The response also says whether the member could lead, and how far it has folded the journal into its tables (its
//! views in SQL). For example, a leader whose table fails uses this request to find a member to which it can transfer
//! the leadership.

use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::NodeName;
use prost::Message;

use super::ForwardResponse;
use super::wire::{Body, ReleaseResponse, encode};
use crate::PeerCalls;
use crate::command::releases::Release;

/// How long a request waits for its response.
const WAIT: Duration = Duration::from_secs(1);

/// What a member has responded to [`release_of`].
#[derive(Debug)]
pub(crate) enum ReleaseAnswer {
    Announced {
        release: Release,
        /// Why the member would give up the leadership at once; `None` if it can lead.
        reason_to_yield: Option<String>,
        /// The names of the member's subscribers with `each = "cluster"`.
        subscribers: Vec<String>,
        tables: TableReport,
    },
    /// The member is not running, for example because it is shutting down or its journal has failed.
    Stopping,
    /// No response arrived, or it cannot be decoded.
    Silent,
}

/// The state of a member's tables. If a node's own table fails, this report tells it whether the member can serve in
/// its place.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TableReport {
    /// The member's running tables; empty if one of them fails, or if the member is behind.
    #[prost(message, repeated, tag = "1")]
    pub(crate) working: Vec<TableProgress>,
    /// True if the member is out of service because one of its tables fails, or is catching up after an outage.
    #[prost(bool, tag = "2")]
    pub(crate) stands_down: bool,
}

/// How far a member has folded the journal into one table.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TableProgress {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// The table reflects all events up to this offset.
    #[prost(uint64, tag = "2")]
    pub(crate) folded: u64,
}

/// Asks `member` about its release.
pub(crate) async fn release_of(peers: &dyn PeerCalls, member: &NodeName) -> ReleaseAnswer {
    let Ok(response) = peers.call(member, encode(Body::Release(()), WAIT), WAIT).await else {
        return ReleaseAnswer::Silent;
    };
    if let Ok(ReleaseResponse { release: Some(release), reason_to_yield, subscribers, tables }) =
        Message::decode(response.clone())
    {
        return ReleaseAnswer::Announced { release, reason_to_yield, subscribers, tables };
    }

    // A member without a release to report sends an ordinary `Failed` response.
    match ForwardResponse::decode(response) {
        Ok(ForwardResponse::Failed { retry: true, .. }) => ReleaseAnswer::Stopping,
        _ => ReleaseAnswer::Silent,
    }
}

/// Encodes the response that [`release_of`] reads.
pub(crate) fn release_response(
    release: &Release,
    reason_to_yield: Option<String>,
    subscribers: Vec<String>,
    tables: TableReport,
) -> Bytes {
    let response =
        ReleaseResponse { release: Some(release.clone()), reason_to_yield, subscribers, tables };
    response.encode_to_vec().into()
}
