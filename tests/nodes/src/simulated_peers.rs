//! Simulated calls between nodes in one process, which tests can lose.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga::admin::{MembershipChange, MembershipError};
use catga::backend::{PeerCalls, PeerError, PeerRequests};
use catga::status::{MemberState, MemberStatus, NodeName};
use catga_host::{BoxFuture, Connection, Host, timeout};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::shared_log::SharedLog;

/// A failure of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallFailure {
    /// The request is not sent, and the caller knows.
    NotSent,
    /// The request is lost.
    RequestLost,
    /// The request is handled, and the answer is lost.
    AnswerLost,
    /// The request is handled, and the caller gets no answer until its timeout.
    Timeout,
    /// The request is handled after this many milliseconds.
    Delayed(u64),
}

/// Connects the nodes of a [`SharedLog`].
pub struct SimulatedPeers {
    host: Arc<dyn Host>,
    log: SharedLog,
    state: Mutex<PeersState>,
}

#[derive(Default)]
struct PeersState {
    handlers: Vec<Option<Arc<dyn PeerRequests>>>,
    failures: VecDeque<CallFailure>,
    /// Probability of a failure, in thousandths.
    chance: u64,
    calls: u64,
}

/// Calls from one node to the others.
pub struct PeerLink {
    peers: Arc<SimulatedPeers>,
    node: usize,
}

impl SimulatedPeers {
    /// Connects the nodes of `log`.
    pub fn new(host: Arc<dyn Host>, log: SharedLog) -> Arc<Self> {
        let state = PeersState { handlers: vec![None; log.names().len()], ..PeersState::default() };
        Arc::new(Self { host, log, state: Mutex::new(state) })
    }

    /// Injects failures into the next calls.
    pub fn lose(&self, failures: impl IntoIterator<Item = CallFailure>) {
        self.state.lock().failures.extend(failures);
    }

    /// Sets the probability of random failures, in thousandths.
    pub fn lose_by_chance(&self, of_thousand: u64) {
        self.state.lock().chance = of_thousand;
    }

    /// Returns the number of calls.
    pub fn calls(&self) -> u64 {
        self.state.lock().calls
    }

    /// Returns the calls of `node`.
    pub fn link(self: &Arc<Self>, node: usize) -> Arc<PeerLink> {
        Arc::new(PeerLink { peers: self.clone(), node })
    }

    fn failure(&self) -> Option<CallFailure> {
        let mut state = self.state.lock();
        state.calls += 1;
        if let Some(failure) = state.failures.pop_front() {
            return Some(failure);
        }
        let chance = state.chance;
        drop(state);
        if chance == 0 || self.host.random() % 1000 >= chance {
            return None;
        }
        let random = self.host.random();
        Some(match random % 4 {
            0 => CallFailure::NotSent,
            1 => CallFailure::RequestLost,
            2 => CallFailure::AnswerLost,
            _ => CallFailure::Delayed(random / 4 % 50),
        })
    }
}

impl PeerCalls for PeerLink {
    fn call(
        &self,
        to: &NodeName,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let (peers, node) = (self.peers.clone(), self.node);
        let names = peers.log.names();
        let from = names[node].clone();
        let place = names.iter().position(|name| name == to);
        Box::pin(async move {
            let host = peers.host.clone();
            let not_sent = |why: &str| Err(PeerError::NotSent(why.to_owned()));
            let unknown = |why: &str| Err(PeerError::Unknown(why.to_owned()));
            let Some(to) = place else { return not_sent("no such node") };
            // Let the callee run.
            tokio::task::yield_now().await;
            if !peers.log.reaches(node) || !peers.log.reaches(to) {
                return not_sent("it is unreachable");
            }
            let Some(handler) = peers.state.lock().handlers[to].clone() else {
                return not_sent("it does not serve yet");
            };
            let failure = peers.failure();
            match failure {
                Some(CallFailure::NotSent) => return not_sent("injected"),
                Some(CallFailure::RequestLost) => return unknown("the request was lost"),
                Some(CallFailure::Delayed(ms)) => host.sleep(Duration::from_millis(ms)).await,
                _ => {}
            }
            // In a separate task, which continues when the caller is cancelled.
            let (sender, answer) = oneshot::channel();
            let handled = async move {
                let _ = sender.send(handler.handle(&from, request).await);
            };
            drop(host.spawn("peer", Box::pin(handled)));
            let answer = match timeout(&*host, within, answer).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(_)) => return unknown("the callee is gone"),
                Err(_) => return unknown("no answer in time"),
            };
            match failure {
                Some(CallFailure::AnswerLost) => unknown("the answer was lost"),
                Some(CallFailure::Timeout) => {
                    host.sleep(within).await;
                    unknown("no answer")
                }
                _ => Ok(answer),
            }
        })
    }

    fn serve(&self, handler: Arc<dyn PeerRequests>) {
        let former = self.peers.state.lock().handlers[self.node].replace(handler);
        drop(former);
    }

    fn members(&self) -> Vec<MemberStatus> {
        let leader = self.peers.log.leader();
        let members = self.peers.log.names().into_iter().enumerate().map(|(node, name)| {
            let state = match self.peers.log.reaches(node) {
                true => MemberState::Available,
                false => MemberState::Unreachable,
            };
            MemberStatus::new(name, state, leader == Some(node))
                .with_endpoint(format!("http://localhost:{}", 5001 + node))
        });
        members.collect()
    }

    fn change(&self, _: MembershipChange) -> BoxFuture<'_, Result<(), MembershipError>> {
        let why = "the members are fixed".to_owned();
        Box::pin(std::future::ready(Err(MembershipError::Refused(why))))
    }

    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()> {
        // Nodes in one process need no connections.
        drop(connection);
        Box::pin(std::future::ready(()))
    }

    fn hand_over(&self) -> BoxFuture<'_, ()> {
        let log = &self.peers.log;
        if log.leader() == Some(self.node) {
            let others = (0..log.names().len()).filter(|node| *node != self.node);
            log.elect(others.into_iter().find(|node| log.reaches(*node)));
        }
        Box::pin(std::future::ready(()))
    }
}

impl fmt::Debug for SimulatedPeers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Switchboard").field("log", &self.log).finish_non_exhaustive()
    }
}

impl fmt::Debug for PeerLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Line").field("node", &self.node).finish_non_exhaustive()
    }
}
