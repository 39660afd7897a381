//! Requests the vote of a peer, for as long as the [election](crate::raft::election) needs.

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::errors::RPCError;
use openraft::network::RPCTypes;
use openraft::raft::{VoteRequest, VoteResponse};

use super::{PeerClient, PeerNetwork};
use crate::{LinkState, Rt, Topic, TypeConfig, wire};

/// How often a voter hears from a candidate within its election timeout.
const REMINDERS_PER_TIMEOUT: u32 = 3;

impl PeerClient {
    /// Repeats the request after each election `timeout`. The voter answers all copies once its vote is durable.
    pub(super) async fn request_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        timeout: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let pending = self.network.election.request(request.vote);
        let is_up =
            || matches!(*self.network.peers.link(&self.to.address).borrow(), LinkState::Up(_));
        let answer = loop {
            let pieces = vec![wire::encode_vote(&request)];
            let read = wire::decode_vote_response;
            match self.call(RPCTypes::Vote, Topic::Raft, pieces, timeout, read).await {
                Err(RPCError::Timeout(_)) if is_up() && pending.keeps_waiting() => {}
                answer => break answer?,
            }
        };
        if answer.vote_granted {
            self.remind(request, timeout)
        } else {
            pending.rejected()
        }
        Ok(answer)
    }

    /// Keeps the voter from campaigning while this node waits for other votes, or saves its victory.
    fn remind(&self, request: VoteRequest<TypeConfig>, timeout: Duration) {
        let PeerNetwork { peers, election, .. } = &self.network;
        let peers = Arc::clone(peers);
        let to = self.to.clone();
        let election = election.clone();
        drop(Rt::spawn(async move {
            loop {
                Rt::sleep(timeout / REMINDERS_PER_TIMEOUT).await;
                if !election.is_campaigning_for(&request.vote) {
                    return;
                }
                // Only its arrival matters.
                _ = peers.call(&to, Topic::Raft, vec![wire::encode_vote(&request)], timeout).await;
            }
        }));
    }
}
