//! The messages between nodes. They are Protocol Buffers, so that builds can add fields.

use bytes::Bytes;
use prost::Message;

use crate::format::genesis::IndexMessage;

/// The most bytes of a [`PeerRequest`] or a [`PeerResponse`] besides its body and the sender's name.
pub(crate) const ENVELOPE_BYTES: usize = 96;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Topic {
    Unknown = 0,
    /// Exchanges a [`PeerStatus`].
    Status = 1,
    /// Asks the leader for a read index.
    ReadIndex = 2,
    Application = 3,
    /// Asks for the next part of a large response.
    ResponsePart = 4,
    /// Asks the leader to pass the leadership to the node that the body names.
    Transfer = 5,
    /// Asks a follower to claim: a [`ClaimRequest`].
    Claim = 6,
    /// Removes the member that the body names.
    Forget = 7,
    /// Asks for a [`SnapshotOffer`].
    SnapshotOpen = 8,
    /// A [`SnapshotRead`].
    SnapshotRead = 9,
    /// Ends the transfer of a [`SnapshotRead`].
    SnapshotClose = 10,
}

/// A request, or a part of one.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PeerRequest {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(fixed64, tag = "2")]
    pub(crate) instance: u64,
    #[prost(fixed64, optional, tag = "3")]
    pub(crate) incarnation: Option<u64>,
    /// The last place that the sender has read, for tapes that poll.
    #[prost(uint64, tag = "4")]
    pub(crate) place: u64,
    #[prost(enumeration = "Topic", tag = "5")]
    pub(crate) topic: i32,
    /// Identifies a message with several parts.
    #[prost(uint64, tag = "6")]
    pub(crate) id: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) offset: u64,
    /// True if the request has further parts.
    #[prost(bool, tag = "8")]
    pub(crate) has_more: bool,
    #[prost(bytes = "bytes", tag = "9")]
    pub(crate) body: Bytes,
}

/// A response, or a part of one.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PeerResponse {
    /// Why the request was not handled.
    #[prost(string, optional, tag = "1")]
    pub(crate) rejection: Option<String>,
    /// Why a request that may have been handled has no response.
    #[prost(string, optional, tag = "2")]
    pub(crate) failure: Option<String>,
    #[prost(uint64, tag = "3")]
    pub(crate) place: u64,
    /// Identifies the rest of the response, if there is one.
    #[prost(uint64, optional, tag = "4")]
    pub(crate) rest: Option<u64>,
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) body: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum PeerPhase {
    /// The node has not reached the end of the tape yet.
    Starting = 0,
    Running = 1,
    /// The node is about to stop, and no longer claims the leadership.
    Retired = 2,
    /// The log has failed or is shutting down.
    Stopped = 3,
    /// The node has shut down.
    Left = 4,
}

/// The status that a node sends to its peers.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PeerStatus {
    /// None until the node has read the pointer.
    #[prost(fixed64, optional, tag = "1")]
    pub(crate) incarnation: Option<u64>,
    #[prost(enumeration = "PeerPhase", tag = "2")]
    pub(crate) phase: i32,
    /// The highest place that the sender has read.
    #[prost(uint64, tag = "3")]
    pub(crate) place: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) applied_place: u64,
    /// True if the sender is the leader and the store accepts its records.
    #[prost(bool, tag = "5")]
    pub(crate) leads: bool,
    #[prost(uint32, tag = "6")]
    pub(crate) engine_version: u32,
    /// The sequence number of the sender's announcement, from 1.
    #[prost(uint64, tag = "7")]
    pub(crate) announcement_number: u64,
    /// Left out if the receiver has it.
    #[prost(bytes = "bytes", optional, tag = "8")]
    pub(crate) announcement: Option<Bytes>,
    /// The number of the last announcement that the sender got from the receiver.
    #[prost(uint64, tag = "9")]
    pub(crate) known_number: u64,
    /// The place up to which the sender allows a cut; 0 for none.
    #[prost(uint64, tag = "10")]
    pub(crate) cut_place: u64,
    /// The same for a cut behind a checkpoint in the store. None if the sender's options lack such checkpoints.
    #[prost(uint64, optional, tag = "11")]
    pub(crate) stored_cut_place: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ClaimRequest {
    /// The term of the sender.
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    /// The last place that the sender has written.
    #[prost(uint64, tag = "2")]
    pub(crate) place: u64,
}

/// A snapshot that a node holds ready for a peer.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SnapshotOffer {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(message, optional, tag = "2")]
    pub(crate) upto: Option<IndexMessage>,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) bookmark: Bytes,
    /// The length of the snapshot's data.
    #[prost(uint64, tag = "4")]
    pub(crate) length: u64,
    /// True if the data lists pieces, as that of a node with a data directory does.
    #[prost(bool, tag = "5")]
    pub(crate) has_pieces: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct SnapshotRead {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    /// None for the snapshot's data.
    #[prost(uint32, optional, tag = "2")]
    pub(crate) piece: Option<u32>,
    #[prost(uint64, tag = "3")]
    pub(crate) offset: u64,
}

pub(crate) fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

pub(crate) fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, String> {
    M::decode(bytes).map_err(|error| error.to_string())
}
