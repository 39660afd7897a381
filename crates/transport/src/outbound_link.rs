use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Connection, Task};
use catga_journal::PeerError;
use parking_lot::Mutex;
use tokio::io::ReadHalf;
use tokio::sync::{Notify, oneshot, watch};

use crate::addresses::PeerAddresses;
use crate::batch::FrameBatch;
use crate::calls::PendingCalls;
use crate::connect_error::ConnectError;
use crate::connection::Permit;
use crate::context::TransportContext;
use crate::disconnect_reason::DisconnectReason;
use crate::frame::FrameType;
use crate::hello::PeerIdentity;
use crate::keepalive::Keepalive;
use crate::lane::{Lane, message_bytes_max};
use crate::reader::FrameReader;
use crate::reassembler::Reassembler;
use crate::send_budget::{Reservation, SendBudget, SendPermit};
use crate::stats::LinkCounters;
use crate::{Address, LinkState, LinkStats, NodeId, Protocol, Topic};

/// Sends requests to the node at one address, over a connection that is dialled again when it breaks.
pub(crate) struct OutboundLink {
    pub(crate) address: Address,
    /// Resolves `address`.
    pub(crate) addresses: PeerAddresses,
    context: Arc<TransportContext>,
    state: watch::Sender<LinkState>,
    /// Never locked across an await.
    calls: Mutex<PendingCalls>,
    budget: SendBudget,
    pub(crate) traffic: Arc<LinkCounters>,
    protocol: Mutex<Option<Protocol>>,
    /// Ends the pause before the next attempt to connect.
    pub(crate) redial: Notify,
    /// Dials and runs the connection. `None` until the link is first used.
    pub(crate) task: Mutex<Option<Task>>,
}

impl OutboundLink {
    pub(crate) fn new(context: &Arc<TransportContext>, address: Address) -> Self {
        Self {
            addresses: PeerAddresses::new(&context.host, Arc::clone(&address)),
            context: Arc::clone(context),
            state: watch::Sender::new(LinkState::Connecting),
            calls: Mutex::new(PendingCalls::new(Arc::clone(&address))),
            budget: SendBudget::new(context.options.in_flight_bytes),
            traffic: Arc::default(),
            protocol: Mutex::default(),
            redial: Notify::new(),
            task: Mutex::default(),
            address,
        }
    }

    /// Sends a request once there are capacity and a connection, and waits for the response.
    pub(crate) fn call(
        self: Arc<Self>,
        recipient: Option<NodeId>,
        topic: Topic,
        request: Vec<Bytes>,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let bytes = request.iter().map(Bytes::len).sum();
        let max = message_bytes_max(topic, self.context.options.max_request);
        if bytes > max {
            let why = format!("the request has {bytes} bytes, the limit is {max}");
            return Box::pin(std::future::ready(Err(PeerError::NotSent(why))));
        }
        let until = self.context.host.now() + within;
        match self.budget.reserve(Lane::of(topic), bytes) {
            // Enqueued before the first poll, so that requests keep the order of the calls.
            Reservation::Granted(permit) => match self.enqueue(recipient, topic, request, permit) {
                Ok(call) => Box::pin(call.response(until)),
                Err(error) => Box::pin(std::future::ready(Err(error))),
            },
            Reservation::Queued(queued) => Box::pin(async move {
                let deadlines = Arc::clone(&self.context.deadlines);
                let Ok((permit, head)) = deadlines.by(until, queued).await else {
                    return Err(PeerError::NotSent(self.unsent("the send budget is exhausted")));
                };
                let call = self.enqueue(recipient, topic, request, permit)?;
                drop(head);
                call.response(until).await
            }),
        }
    }

    fn enqueue(
        self: Arc<Self>,
        recipient: Option<NodeId>,
        topic: Topic,
        request: Vec<Bytes>,
        permit: SendPermit,
    ) -> Result<Call, PeerError> {
        let (number, receiver) =
            self.calls.lock().enqueue(recipient, topic, request, Arc::clone(&permit))?;
        Ok(Call { link: self, number, receiver, _permit: permit })
    }

    /// Processes incoming frames until the connection ends.
    pub(crate) async fn read(
        &self,
        reader: &mut FrameReader<ReadHalf<Connection>>,
        keepalive: &Keepalive,
    ) -> DisconnectReason {
        let mut reassembler = Reassembler::new(self.context.options.max_request);
        loop {
            let frame = match reader.next().await {
                Ok(frame) => frame,
                Err(error) => return error.into(),
            };
            let handled = match frame.header.kind {
                FrameType::Response | FrameType::Failure => reassembler
                    .add(frame)
                    .and_then(|message| {
                        message.map_or(Ok(()), |response| self.calls.lock().complete(response))
                    })
                    .map_err(DisconnectReason::ProtocolViolation),
                _ => keepalive.handle(&frame),
            };
            if let Err(reason) = handled {
                return reason;
            }
        }
    }

    pub(crate) fn fill(&self, batch: &mut FrameBatch<Permit>) {
        self.calls.lock().fill(batch);
    }

    /// Stops starting requests and completes when none is in flight. Requests start again after
    /// [`resume`](Self::resume) or on the next connection.
    pub(crate) async fn drain(&self) {
        let drained = self.calls.lock().drain();
        drained.notified().await;
    }

    pub(crate) fn resume(&self) {
        self.calls.lock().resume();
    }

    pub(crate) fn connected(&self, identity: &PeerIdentity, keepalive: &Arc<Keepalive>) {
        *self.protocol.lock() = Some(identity.protocol);
        self.traffic.connected();
        self.calls.lock().connect(identity.peer.clone(), Arc::clone(keepalive));
        self.set_state(LinkState::Up(identity.peer.clone()));
    }

    /// Handles the end of the connection. If `reason` does not show whether the peer still runs,
    /// the next connection attempt sets the state.
    pub(crate) fn disconnected(&self, reason: &DisconnectReason) {
        match reason {
            DisconnectReason::PeerShutdown => self.set_state(LinkState::ShutDown),
            DisconnectReason::PeerTimeout => self.set_state(LinkState::Unresponsive),
            DisconnectReason::AddressChanged => self.set_state(LinkState::Connecting),
            DisconnectReason::ConnectionLost(_)
            | DisconnectReason::ProtocolViolation(_)
            | DisconnectReason::ClosedLocally
            | DisconnectReason::Renewed => {}
        }
        tracing::info!(address = %self.address, %reason, "connection to a peer closed");
        self.calls.lock().disconnect(&reason.to_string());
    }

    pub(crate) fn connect_failed(&self, error: &ConnectError) {
        let state = error.next_state(&self.state.borrow());
        self.set_state(state);
    }

    /// Closes the connection and fails all calls. The link can be used again unless `for_good`.
    pub(crate) fn close(&self, why: &str, for_good: bool) {
        if let Some(task) = self.task.lock().take() {
            task.abort();
        }
        self.calls.lock().close(why, for_good);
        self.set_state(LinkState::Connecting);
    }

    /// The peer announced its shutdown on an inbound connection.
    pub(crate) fn peer_shut_down(&self) {
        self.set_state(LinkState::ShutDown);
    }

    /// Checks at once whether the peer responds.
    pub(crate) fn probe(&self) {
        match self.calls.lock().keepalive() {
            Some(keepalive) => keepalive.ping(),
            None => self.redial.notify_one(),
        }
    }

    /// Redials at once if the link is down: the peer has just dialled this node, so it is probably reachable.
    pub(crate) fn peer_is_reachable(&self) {
        if self.calls.lock().keepalive().is_none() {
            self.redial.notify_one();
        }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.calls.lock().keepalive().is_some()
    }

    pub(crate) fn is_connected_to(&self, id: NodeId) -> bool {
        self.calls.lock().is_connected_to(id)
    }

    /// True if the current or last connection led to node `id`.
    pub(crate) fn was_connected_to(&self, id: NodeId) -> bool {
        self.calls.lock().last_peer() == Some(id)
    }

    pub(crate) fn watch(&self) -> watch::Receiver<LinkState> {
        self.state.subscribe()
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.state.receiver_count() > 0
    }

    pub(crate) fn stats(&self) -> LinkStats {
        let (waiting, unanswered) = self.calls.lock().counts();
        self.traffic.fill(LinkStats {
            address: Arc::clone(&self.address),
            state: self.state.borrow().clone(),
            protocol: *self.protocol.lock(),
            sent_bytes: 0,
            sent_frames: 0,
            received_bytes: 0,
            received_frames: 0,
            waiting,
            unanswered,
            reconnects: 0,
            round_trip: None,
        })
    }

    fn set_state(&self, state: LinkState) {
        self.state.send_if_modified(|current| {
            if *current == state {
                return false;
            }
            let address = &self.address;
            match &state {
                LinkState::Connecting => tracing::debug!(%address, "connecting to a peer"),
                LinkState::Up(peer) => {
                    tracing::info!(%address, node = %peer.name, "connected to a peer")
                }
                LinkState::ShutDown => tracing::info!(%address, "a peer shut down"),
                LinkState::Crashed => tracing::warn!(%address, "the process of a peer has ended"),
                LinkState::Unresponsive => tracing::warn!(%address, "a peer stopped responding"),
                LinkState::Rejected(why) => {
                    tracing::warn!(%address, why, "the connection to a peer was rejected")
                }
            }
            *current = state;
            true
        });
    }

    /// Describes why a request was not sent in time.
    fn unsent(&self, why: &str) -> String {
        match &*self.state.borrow() {
            LinkState::Up(peer) => format!("{why} on the link to {}", peer.name),
            LinkState::Rejected(why) => format!("no connection to {}: {why}", self.address),
            state => format!("no connection to {}: {state:?}", self.address),
        }
    }
}

impl fmt::Debug for OutboundLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = &*self.state.borrow();
        f.debug_struct("OutboundLink")
            .field("address", &self.address)
            .field("state", state)
            .finish()
    }
}

/// Waits for the response to one request, and cancels the request when it is dropped.
struct Call {
    link: Arc<OutboundLink>,
    number: u64,
    receiver: oneshot::Receiver<Result<Bytes, PeerError>>,
    /// Held until the response arrives, so that unanswered requests are limited too.
    _permit: SendPermit,
}

impl Call {
    async fn response(mut self, until: Duration) -> Result<Bytes, PeerError> {
        let context = Arc::clone(&self.link.context);
        match context.deadlines.by(until, &mut self.receiver).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Err(PeerError::Unknown("this node has shut down".to_owned())),
            Err(_) if self.link.calls.lock().cancel(self.number) => {
                Err(PeerError::NotSent(self.link.unsent("the request was still queued")))
            }
            Err(_) => Err(PeerError::TimedOut),
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.link.calls.lock().cancel(self.number);
    }
}
