use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use catga_core::{Fault, FaultCode, NodeName};
use catga_host::BoxFuture;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::PeerRequests;
use crate::base::lifecycle::shutting_down;
use crate::command::forward::question::question_response;
use crate::command::forward::release::release_response;
use crate::command::forward::request::{
    IncomingRequest, PeerRequest, ReadRequestError, RequestBody,
};
use crate::command::forward::response::batch_response;
use crate::command::forward::wall_clock::wall_clock_response;
use crate::command::forward::{ForwardResponse, Placement};
use crate::node::{NodeInner, questions};

/// How long the response to a batch waits for its last command. One log entry usually completes all of
/// them, and the sender also completes a recorded command when it applies the effect.
const BATCH_RESPONSE_WAIT: Duration = Duration::from_millis(25);

/// Handles the requests of peers until the node is dropped.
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
                Ok(IncomingRequest::Release) => node.announce_release(),
                Ok(IncomingRequest::Question(question)) => {
                    question_response(Box::pin(questions::answer(&node, question)).await)
                }
                Ok(IncomingRequest::Batch(requests)) => node.handle_batch(from, requests).await,
                Err(error) => ForwardResponse::failed(unreadable(&from, &error)).encode(),
            }
        })
    }
}

impl NodeInner {
    /// A stopping node announces no release, so that it does not block new event schemas.
    fn announce_release(&self) -> Bytes {
        match self.context.lifecycle.is_running() && self.context.journal.failure().is_none() {
            true => {
                let subscribers = self.subscriptions.cluster_wide_names().map(Into::into).collect();
                release_response(
                    &self.commands.releases.own,
                    self.reason_to_yield(),
                    subscribers,
                    self.table_watch.report(),
                )
            }
            false => ForwardResponse::retry(shutting_down()).encode(),
        }
    }

    /// Handles the requests at the same time. A command that takes longer than [`BATCH_RESPONSE_WAIT`]
    /// continues in a task of its own, and the sender asks for its answer again.
    async fn handle_batch(self: Arc<Self>, from: NodeName, requests: Vec<Bytes>) -> Bytes {
        let mut responses = vec![None; requests.len()];
        let decode = |request| PeerRequest::decode(request, self.context.limits.command_bytes);
        let requests: Vec<_> = requests.into_iter().map(decode).collect();
        // Wait for ordered effects until their deadlines: a resent effect would be logged again. They wait only for
        // the log.
        let effect_wait = |request: &Result<PeerRequest, _>| match request {
            Ok(PeerRequest { body: RequestBody::Order(_), remaining }) => *remaining,
            _ => Duration::ZERO,
        };
        let wait = requests.iter().map(effect_wait).fold(BATCH_RESPONSE_WAIT, Duration::max);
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
        let all = async {
            while let Some((index, response)) = running.next().await {
                responses[index] = Some(response);
            }
        };
        if self.commands.node.deadlines.by(until, all).await.is_err() {
            let rest = async move { while running.next().await.is_some() {} };
            drop(self.context.host.spawn("forwarded", Box::pin(rest)));
        }
        let responses = responses.into_iter();
        batch_response(
            responses.map(|it| it.unwrap_or_else(|| ForwardResponse::Running.encode())).collect(),
        )
    }

    async fn handle_request(&self, from: &NodeName, request: PeerRequest) -> ForwardResponse {
        let commands = &self.commands;
        // Answered even while the node drains, since it still runs its workloads.
        if let RequestBody::Announce(announcement) = request.body {
            commands
                .balancer
                .note_announcement(from, announcement.map(|announcement| *announcement));
            let own =
                commands.balancer.balance.as_ref().and_then(|balance| balance.directory.own());
            let head = commands.balancer.own_head(false);
            return ForwardResponse::Announced { announcement: own.map(Box::new), head };
        }
        // A draining leader may wait 30 s for its jobs, and no other node can commit meanwhile.
        if let Err(leaving) = self.context.lifecycle.check_peer() {
            return ForwardResponse::retry(leaving);
        }
        let leadership = self.context.journal.leadership();
        let runs_anywhere = commands.balancer.balance.is_some()
            && matches!(&request.body, RequestBody::Command(it) if it.placement != Placement::Leader);
        if leadership.role != catga_journal::Role::Leader && !runs_anywhere {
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
                let head =
                    commands.balancer.own_head(self.remote_handlers.contains_key(command.as_str()));
                head.map_or_else(|| ForwardResponse::not_leader(leadership), ForwardResponse::Head)
            }
            RequestBody::Announce(_) => unreachable!("it is answered above"),
            RequestBody::Command(command) => {
                match self.remote_handlers.get(command.name.as_str()) {
                    Some(handler) => handler.run(command).await,
                    // This node reserved the stream for a different command, and lacks this handler.
                    None if command.placement == Placement::Queue => {
                        ForwardResponse::retry(no_handler(&self.context.name, &command.name))
                    }
                    None => ForwardResponse::failed(no_handler(&self.context.name, &command.name)),
                }
            }
        }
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

#[cold]
fn unreadable(from: &NodeName, error: &ReadRequestError) -> Fault {
    let code = match error {
        ReadRequestError::TooLarge(..) => FaultCode::CommandTooLarge,
        ReadRequestError::Malformed(_) => FaultCode::InvalidMessage,
        ReadRequestError::Newer(_) => FaultCode::LogUnavailable,
    };
    let message = format!("the leader cannot decode the request of {from}: {error}");
    Fault::new(code, message)
}

catga_core::debug_struct!(PeerRequestHandler);
