use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use catga_journal::PeerError;
use tokio::sync::{Notify, oneshot};

use crate::batch::FrameBatch;
use crate::connection::Permit;
use crate::frame::FrameType;
use crate::keepalive::Keepalive;
use crate::reassembler::ReceivedMessage;
use crate::send_budget::SendPermit;
use crate::send_queue::{OutgoingMessage, SendQueue};
use crate::{Address, NodeId, Peer, Topic};

/// The unanswered requests to one peer. Their [permits](SendPermit) limit them.
#[derive(Debug)]
pub(crate) struct PendingCalls {
    address: Address,
    /// The number of the next request, which is also its position in the send queue. Never reused.
    next: u64,
    send_queue: SendQueue<Permit>,
    pending: BTreeMap<u64, PendingCall>,
    connection: Option<(Peer, Arc<Keepalive>)>,
    last_peer: Option<NodeId>,
    /// Why new requests are rejected.
    closed: Option<String>,
    /// Set while draining. Notified when no request is in flight.
    drained: Option<Arc<Notify>>,
}

#[derive(Debug)]
struct PendingCall {
    topic: Topic,
    /// The only node that may receive the request.
    recipient: Option<NodeId>,
    /// The peer may have received a part of the request.
    started: bool,
    response: oneshot::Sender<Result<Bytes, PeerError>>,
}

impl PendingCall {
    fn complete(self, result: Result<Bytes, PeerError>) {
        // An error means that the caller has given up.
        let _ = self.response.send(result);
    }
}

impl PendingCalls {
    pub(crate) fn new(address: Address) -> Self {
        let send_queue = SendQueue::new();
        let pending = BTreeMap::new();
        let connection = None;
        let last_peer = None;
        let closed = None;
        let drained = None;
        Self { address, next: 1, send_queue, pending, connection, last_peer, closed, drained }
    }

    /// Enqueues a request after all earlier ones of its lane.
    pub(crate) fn enqueue(
        &mut self,
        recipient: Option<NodeId>,
        topic: Topic,
        request: Vec<Bytes>,
        permit: SendPermit,
    ) -> Result<(u64, oneshot::Receiver<Result<Bytes, PeerError>>), PeerError> {
        if let Some(why) = &self.closed {
            return Err(PeerError::NotSent(why.clone()));
        }
        let number = self.next;
        self.next += 1;
        let (response, receiver) = oneshot::channel();
        self.pending.insert(number, PendingCall { topic, recipient, started: false, response });
        let kind = FrameType::Request;
        let maybe_executed = false;
        let chunks = request.into();
        let permit = Permit::Request(permit);
        let message = OutgoingMessage { kind, topic, maybe_executed, number, chunks, permit };
        self.send_queue.push(number, message);
        self.wake_writer();
        Ok((number, receiver))
    }

    /// Cancels a request. True if no part of it was sent.
    pub(crate) fn cancel(&mut self, number: u64) -> bool {
        match self.pending.remove(&number) {
            Some(PendingCall { started: false, topic, .. }) => {
                self.send_queue.cancel(topic, number);
                true
            }
            Some(_) => {
                self.notify_drained();
                false
            }
            None => false,
        }
    }

    /// Stops starting requests. The returned [`Notify`] is notified when no request is in flight.
    pub(crate) fn drain(&mut self) -> Arc<Notify> {
        self.send_queue.pause(true);
        let drained = Arc::clone(self.drained.get_or_insert_default());
        self.notify_drained();
        drained
    }

    /// Starts requests again after [`drain`](Self::drain).
    pub(crate) fn resume(&mut self) {
        self.send_queue.pause(false);
        self.drained = None;
        self.wake_writer();
    }

    fn wake_writer(&self) {
        if let Some((_, keepalive)) = &self.connection {
            keepalive.wake.notify_one();
        }
    }

    fn notify_drained(&self) {
        if let Some(drained) = &self.drained
            && !self.pending.values().any(|call| call.started)
        {
            drained.notify_one();
        }
    }

    pub(crate) fn fill(&mut self, batch: &mut FrameBatch<Permit>) {
        let Self { send_queue, pending, connection, address, .. } = self;
        let Some((peer, _)) = connection else { return };
        send_queue.fill(batch, |number, _| {
            let Some(call) = pending.get_mut(&number) else { return false };
            if call.recipient.is_none_or(|id| id == peer.id) {
                call.started = true;
                return true;
            }
            if let Some(call) = pending.remove(&number) {
                let name = &peer.name;
                let id = peer.id;
                let wanted = call.recipient.unwrap_or_default();
                let why = format!("node {name} ({id}) is at {address}, not node {wanted}");
                call.complete(Err(PeerError::NotSent(why)));
            }
            false
        });
    }

    /// Completes the call that `message` responds to.
    ///
    /// # Errors
    /// How the response violates the protocol.
    pub(crate) fn complete(&mut self, message: ReceivedMessage) -> Result<(), String> {
        let ReceivedMessage { header, topic, payload } = message;
        if header.number >= self.next {
            return Err(format!("a response to request {}, which was not made", header.number));
        }
        // The caller may have given up.
        let Some(call) = self.pending.get(&header.number) else { return Ok(()) };
        if !call.started || call.topic != topic {
            return Err(format!("a response to request {}, which was not sent", header.number));
        }
        let Some(call) = self.pending.remove(&header.number) else { return Ok(()) };
        let why = || String::from_utf8_lossy(&payload).into_owned();
        call.complete(match (header.kind, header.maybe_executed) {
            (FrameType::Failure, true) => Err(PeerError::Unknown(why())),
            (FrameType::Failure, false) => Err(PeerError::NotSent(why())),
            _ => Ok(payload),
        });
        self.notify_drained();
        Ok(())
    }

    pub(crate) fn connect(&mut self, peer: Peer, keepalive: Arc<Keepalive>) {
        self.last_peer = Some(peer.id);
        self.connection = Some((peer, keepalive));
        self.resume();
    }

    /// Fails the requests that were sent. The others wait for the next connection.
    pub(crate) fn disconnect(&mut self, why: &str) {
        self.connection = None;
        self.send_queue.drop_started();
        for (_, call) in self.pending.extract_if(.., |_, call| call.started) {
            call.complete(Err(PeerError::Unknown(why.to_owned())));
        }
    }

    /// Fails all requests and, if `for_good`, rejects new ones.
    pub(crate) fn close(&mut self, why: &str, for_good: bool) {
        self.disconnect(why);
        self.closed = for_good.then(|| why.to_owned());
        self.send_queue = SendQueue::new();
        for call in std::mem::take(&mut self.pending).into_values() {
            call.complete(Err(PeerError::NotSent(why.to_owned())));
        }
    }

    pub(crate) fn keepalive(&self) -> Option<&Arc<Keepalive>> {
        self.connection.as_ref().map(|(_, keepalive)| keepalive)
    }

    pub(crate) fn is_connected_to(&self, id: NodeId) -> bool {
        self.connection.as_ref().is_some_and(|(peer, _)| peer.id == id)
    }

    /// The node of the current or last connection.
    pub(crate) fn last_peer(&self) -> Option<NodeId> {
        self.last_peer
    }

    /// The number of queued requests, and the number of requests that wait for a response.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let waiting = self.send_queue.waiting();
        (waiting, self.pending.len() - waiting)
    }
}
