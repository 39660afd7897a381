//! Handles the requests that other nodes send to this one: decodes each request, passes it to the part of the node that
//! it concerns, and encodes the response.
//!
//! Most requests are work for the leader, such as a forwarded command or an effect to commit, and they may arrive in a
//! batch. Other requests need no leader: any member answers [`questions`], and reports its wall clock, its release and
//! its *announcement*, which lists what a balanced node can run. The sending side and the format of the requests are in
//! `command::forward`.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::Role;
use catga_vocabulary::{Fault, FaultCode, NodeName};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::PeerRequests;
use crate::base::lifecycle::shutting_down;
use crate::command::balance::Announcement;
use crate::command::forward::question::question_response;
use crate::command::forward::release::release_response;
use crate::command::forward::request::{
    IncomingRequest, PeerRequest, ReadRequestError, RequestBody,
};
use crate::command::forward::response::batch_response;
use crate::command::forward::wall_clock::wall_clock_response;
use crate::command::forward::{ForwardResponse, Placement};
use crate::node::{NodeInner, questions};

/// How long the response to a batch waits for the batch's slowest command, unless [`min_wait_for`] extends the wait.
///
/// A short wait is enough, since the commands of a batch usually commit in one log entry. Besides, the sender needs no
/// response for a recorded command: it also learns the answer when it applies the effect.
const BATCH_RESPONSE_WAIT: Duration = Duration::from_millis(25);

/// Handles the requests of peers until the node is dropped. The reference is weak, since the node owns the connection
/// to its peers, which owns this handler.
pub(crate) struct PeerRequestHandler(pub(crate) Weak<NodeInner>);

impl PeerRequests for PeerRequestHandler {
    fn handle(&self, from: &NodeName, request: Bytes) -> BoxFuture<'static, Bytes> {
        let node = self.0.upgrade();
        let from = from.clone();
        Box::pin(async move {
            let Some(node) = node else {
                return ForwardResponse::retry(shutting_down()).encode();
            };
            match IncomingRequest::decode(request, node.context.limits.command_bytes) {
                Ok(IncomingRequest::Single(request)) => {
                    node.handle_request(&from, request).await.encode()
                }
                Ok(IncomingRequest::WallClock) => wall_clock_response(node.context.host.wall_ms()),
                Ok(IncomingRequest::Release) => node.describe_release(),
                Ok(IncomingRequest::Question(question)) => {
                    let answer = Box::pin(questions::answer(&node, question)).await;
                    question_response(answer)
                }
                Ok(IncomingRequest::Batch(requests)) => node.handle_batch(from, requests).await,
                Err(error) => ForwardResponse::failed(unreadable(&from, &error)).encode(),
            }
        })
    }
}

impl NodeInner {
    /// The response to a peer that asks what this node's release contains.
    fn describe_release(&self) -> Bytes {
        // Report no release while this node is stopping or has failed. Peers use a new event schema only if each
        // reported release can read it. A node that is leaving must not hold them back.
        if !self.context.lifecycle.is_running() || self.context.journal.failure().is_some() {
            return ForwardResponse::retry(shutting_down()).encode();
        }
        let subscribers = self.subscriptions.cluster_wide_names().map(Into::into).collect();
        release_response(
            &self.commands.releases.own,
            self.reason_to_yield(),
            subscribers,
            self.table_watch.report(),
        )
    }

    /// Handles the requests of a batch concurrently, and returns their responses in the order of the requests.
    ///
    /// The batch waits for [`BATCH_RESPONSE_WAIT`], or longer if [`min_wait_for`] demands it for one of the requests. A
    /// request that is still running after that continues in a background task. Its response is `Running`, and the
    /// sender asks for the answer again.
    async fn handle_batch(self: Arc<Self>, from: NodeName, requests: Vec<Bytes>) -> Bytes {
        let mut responses = vec![None; requests.len()];
        let decode = |request| PeerRequest::decode(request, self.context.limits.command_bytes);
        let requests: Vec<_> = requests.into_iter().map(decode).collect();
        let wait = requests.iter().map(min_wait_for).fold(BATCH_RESPONSE_WAIT, Duration::max);

        let mut running: FuturesUnordered<_> = requests
            .into_iter()
            .enumerate()
            .map(|(index, request)| {
                let node = Arc::clone(&self);
                let from = from.clone();
                async move {
                    let response = match request {
                        Ok(request) => node.handle_request(&from, request).await,
                        Err(error) => ForwardResponse::failed(unreadable(&from, &error)),
                    };
                    (index, response.encode())
                }
            })
            .collect();

        let until = self.context.host.now().saturating_add(wait);
        let collect_responses = async {
            while let Some((index, response)) = running.next().await {
                responses[index] = Some(response);
            }
        };
        if self.context.deadlines.by(until, collect_responses).await.is_err() {
            // Dropping `running` would cancel the unfinished requests, so a detached task runs them to their end.
            let finish_rest = async move { while running.next().await.is_some() {} };
            drop(self.context.host.spawn("forwarded", Box::pin(finish_rest)));
        }

        let responses = responses
            .into_iter()
            .map(|response| response.unwrap_or_else(|| ForwardResponse::Running.encode()));
        batch_response(responses.collect())
    }

    /// Handles one request, which has come alone or in a batch.
    async fn handle_request(&self, from: &NodeName, request: PeerRequest) -> ForwardResponse {
        // An announcement is answered throughout a shutdown, since a draining node still runs its workloads.
        if let RequestBody::Announce(announcement) = request.body {
            return self.exchange_announcement(from, announcement);
        }

        // Reject peers only late in a shutdown, once this node has stopped waiting for its work in flight. A draining
        // leader may wait 30 s for its work items, and it must commit for its peers meanwhile, since no other node can.
        if let Err(leaving) = self.context.lifecycle.check_peer() {
            return ForwardResponse::retry(leaving);
        }

        // All other requests need the leader, with one exception: a balanced follower runs a command that was sent to
        // it on purpose. It still rejects a command that was meant for the leader.
        let balancer = &self.commands.balancer;
        let leadership = self.context.journal.leadership();
        let runs_anywhere = balancer.balance.is_some()
            && matches!(
                &request.body,
                RequestBody::Command(command) if command.placement != Placement::Leader
            );
        if leadership.role != Role::Leader && !runs_anywhere {
            return ForwardResponse::not_leader(leadership);
        }

        match request.body {
            RequestBody::Effect(effect) => {
                Box::pin(self.peer_effects.commit_forwarded(*effect, request.remaining)).await
            }
            RequestBody::Order(order) => {
                Box::pin(self.peer_effects.order_for_peer(from, *order, request.remaining)).await
            }
            RequestBody::Head(command) => {
                let has_handler = self.remote_handlers.contains_key(command.as_str());
                let head = balancer.own_head(has_handler);
                head.map_or_else(|| ForwardResponse::not_leader(leadership), ForwardResponse::Head)
            }
            RequestBody::Announce(_) => unreachable!("it is answered above"),
            RequestBody::Command(command) => {
                match self.remote_handlers.get(command.name.as_str()) {
                    Some(handler) => handler.run(command).await,
                    // After a conflict, the leader has chosen this node to run all commands on this stream for a while,
                    // but this node lacks the handler for this command. Respond with `retry`, since the sender has the
                    // handler and can run the command itself.
                    None if command.placement == Placement::Queue => {
                        ForwardResponse::retry(no_handler(&self.context.name, &command.name))
                    }
                    None => ForwardResponse::failed(no_handler(&self.context.name, &command.name)),
                }
            }
        }
    }

    /// Stores the `announcement` of the peer `from`, and responds with this node's announcement. A leader also sends
    /// its head, that is, its term and how far it has applied the journal.
    fn exchange_announcement(
        &self,
        from: &NodeName,
        announcement: Option<Box<Announcement>>,
    ) -> ForwardResponse {
        let balancer = &self.commands.balancer;
        balancer.note_announcement(from, announcement.map(|announcement| *announcement));

        let own = balancer.balance.as_ref().and_then(|balance| balance.directory.own());
        // This request asks about no command.
        let has_handler = false;
        let head = balancer.own_head(has_handler);
        ForwardResponse::Announced { announcement: own.map(Box::new), head }
    }

    /// The reason why this node is unfit to lead, and would pass the leadership on at once if it were elected; `None`
    /// if the node can lead.
    pub(super) fn reason_to_yield(&self) -> Option<String> {
        self.commands.releases.reason_to_yield().or_else(|| self.table_watch.reason())
    }
}

/// How long the response to a batch must wait for `request`, if the request is still running.
///
/// This is zero except for an *order*, which asks the leader to commit an effect whose handler has run on the sender.
/// The batch waits for an order until the order's deadline. Responding `Running` would make the sender repeat the
/// order, which would then be written to the log twice. The wait is usually short, since an order waits only for the
/// log, and never for a handler.
fn min_wait_for(request: &Result<PeerRequest, ReadRequestError>) -> Duration {
    match request {
        Ok(PeerRequest { body: RequestBody::Order(_), remaining }) => *remaining,
        _ => Duration::ZERO,
    }
}

#[cold]
fn no_handler(leader: &NodeName, name: &str) -> Fault {
    Fault::new(
        FaultCode::NoHandler,
        format!(
            "the leader {leader} has no handler for `{name}`; finish the upgrade of all nodes, or \
             add a service that handles it to their builders"
        ),
    )
}

/// The fault for a request of the peer `from` that this node cannot decode.
#[cold]
fn unreadable(from: &NodeName, error: &ReadRequestError) -> Fault {
    let code = match error {
        ReadRequestError::TooLarge(..) => FaultCode::CommandTooLarge,
        ReadRequestError::Malformed(_) => FaultCode::InvalidMessage,
        ReadRequestError::UnknownVersion(_) => FaultCode::LogUnavailable,
    };
    let message = format!("the leader cannot decode the request of {from}: {error}");
    Fault::new(code, message)
}

catga_vocabulary::debug_struct!(PeerRequestHandler);
