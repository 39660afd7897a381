//! The protocol between the nodes of a cluster, and the code that sends its requests.
//!
//! The usual case is a command that is called on a follower: the follower forwards the command to the leader, and waits
//! for the answer. A receiver that does not lead rejects the request and names the leader. The sender then tries again,
//! with the same message id and within the same deadline. The receiver normally does not pass the command on. The
//! exception is a *balanced* node, which runs handlers even as a follower (see [`balance`](super::balance)): it may
//! pass the command to the node where the commands for that stream queue up.
//!
//! The loop that sends a command again after an election is `Router::route` in `durable/routing.rs`. The receiver's
//! side is in `node/peer_requests.rs`.
//!
//! Sending:
//!
//! 1. [`forwarder`] sends a command that has passed admission to another node.
//! 2. [`leader_call`] finds the leader, and retries one request across failovers.
//! 3. [`request_batcher`] joins simultaneous requests to one node into a batch.
//! 4. [`orderer`] lets a balanced follower, which has run the handler itself, send the effect to the leader.
//! 5. [`open_session`](mod@open_session) opens this node's session, the source of its message ids, through the leader.
//!
//! Messages:
//!
//! 6. [`request`] and [`response`] encode and decode them; [`order`] does so for the effects of balanced followers.
//! 7. [`wire`] declares their protobuf layout.
//! 8. [`remote_handler`] is the trait through which the receiver runs a forwarded command.
//!
//! Requests that any member answers, whether it leads or not:
//!
//! 9. [`release`] asks which events, commands and subscribers the member's release has.
//! 10. [`wall_clock`] asks for the member's time.
//! 11. [`question`] carries questions that other parts of Catga define.

mod forwarder;
mod leader_call;
mod open_session;
mod order;
mod orderer;
pub(crate) mod question;
pub(crate) mod release;
mod remote_handler;
pub(crate) mod request;
mod request_batcher;
pub(crate) mod response;
pub(crate) mod wall_clock;
mod wire;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

pub(crate) use forwarder::{CommandParts, Forwarder, Receiver};
pub(crate) use leader_call::{
    ForwardContext, LeaderCall, Resolution, Target, is_retried_at_leader,
};
pub(crate) use open_session::{catch_up, open_session};
pub(crate) use order::{Order, OrderVerdict};
pub(crate) use orderer::Orderer;
pub(crate) use release::{ReleaseAnswer, TableProgress, TableReport, release_of};
pub(crate) use remote_handler::{RemoteHandler, RemoteHandlers};
pub(crate) use request::command::{ForwardedCommand, SentVersion};
pub(crate) use request::effect::effect_request;
pub(crate) use request::{announce_request, head_request};
pub(crate) use request_batcher::RequestBatcher;
pub(crate) use response::{EncodedAnswer, ForwardResponse, journal_fault_response};
pub(crate) use wall_clock::{LeaderClocks, clocks_of_leader, wall_clock_of};
pub(crate) use wire::{LeaderHead, OnConflict, Placement};
