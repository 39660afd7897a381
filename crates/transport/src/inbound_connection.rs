use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::BytesMut;
use catga_host::{Connection, timeout};
use parking_lot::Mutex;
use tokio::io::ReadHalf;

use crate::Peer;
use crate::batch::FrameBatch;
use crate::connection::{FramedStream, Permit, run};
use crate::connector::HANDSHAKE_TIMEOUT;
use crate::context::TransportContext;
use crate::disconnect_reason::DisconnectReason;
use crate::frame::FrameType;
use crate::handshake::{HandshakeError, authenticate, reject, send_shutdown};
use crate::hello::PeerIdentity;
use crate::keepalive::Keepalive;
use crate::lane::{LANES, Lane};
use crate::reader::FrameReader;
use crate::reassembler::{Reassembler, ReceivedMessage};
use crate::secret::ConnectionSide;
use crate::send_queue::{OutgoingMessage, SendQueue};
use crate::serving::{RequestLimiter, Responder};
use crate::shared::{ConnectionFence, TransportShared};

/// The memory that a queued request takes beside its bytes.
const OVERHEAD_BYTES: usize = 256;

/// Handles the requests on a connection that a peer has dialled.
pub(crate) struct InboundConnection {
    shared: Arc<TransportShared>,
    peer: Peer,
    keepalive: Arc<Keepalive>,
    limiter: Arc<RequestLimiter>,
    fence: Arc<ConnectionFence>,
    id: u64,
    /// Never locked across an await.
    responses: Mutex<Responses>,
}

struct Responses {
    /// Bounded by the permits of the responses.
    send_queue: SendQueue<Permit>,
    next: u64,
    is_closed: bool,
}

/// Authenticates an inbound connection and runs it until it ends.
pub(crate) async fn accept(shared: Arc<TransportShared>, connection: Connection) {
    let host = Arc::clone(&shared.context.host);
    let established = {
        let Ok(_permit) = shared.handshakes.try_acquire() else {
            tracing::warn!("too many concurrent handshakes: dropping a connection");
            return;
        };
        let establish = establish(&shared.context, connection, shared.is_shut_down());
        timeout(&*host, HANDSHAKE_TIMEOUT, establish).await
    };
    let (identity, mut framed) = match established {
        Ok(Ok(established)) => established,
        Ok(Err(HandshakeError::Rejected(why))) => {
            return tracing::warn!(why, "an inbound connection was rejected");
        }
        Ok(Err(HandshakeError::ShuttingDown)) => return,
        Ok(Err(HandshakeError::Failed(why))) => {
            return tracing::debug!(why, "an inbound handshake failed");
        }
        Err(_) => return tracing::warn!("an inbound handshake timed out"),
    };
    let link = shared.link_to(&identity);
    let traffic = link.as_ref().map(|link| Arc::clone(&link.traffic)).unwrap_or_default();
    let keepalive =
        Keepalive::new(Arc::clone(&shared.context), traffic, identity.keepalive_timeout);
    let registered = match shared.register(&keepalive) {
        Ok(registered) => registered,
        Err(why) => {
            tracing::warn!(peer = %identity.peer.name, why, "an inbound connection was rejected");
            let reject = reject(&shared.context, &mut framed, why);
            let _ = timeout(&*host, HANDSHAKE_TIMEOUT, reject).await;
            return;
        }
    };
    let name = identity.peer.name.clone();
    if let Some(link) = &link {
        link.peer_is_reachable();
    }
    let fence = shared.fence_for(identity.peer.id);
    fence.advance_to(registered.id);
    let inbound = Arc::new(InboundConnection {
        peer: identity.peer,
        keepalive: Arc::clone(&keepalive),
        limiter: Arc::default(),
        fence,
        id: registered.id,
        responses: Mutex::new(Responses {
            send_queue: SendQueue::new(),
            next: 0,
            is_closed: false,
        }),
        shared: Arc::clone(&shared),
    });
    let _close = CloseOnDrop(&inbound);
    let FramedStream { mut reader, writer, .. } = framed;
    reader.report_to(Arc::clone(&keepalive));
    let read = inbound.read(&mut reader);
    let fill = |batch: &mut _| inbound.fill(batch);
    let run = run(&shared.context, &keepalive, writer, Box::pin(read), &fill);
    let reason = match shared.context.options.tls.as_ref().map(|tls| tls.link_age_max()) {
        // The dialler renews the connection earlier. This limit holds for a dialler that does not.
        Some(age) => timeout(&*host, age * 2, run).await.unwrap_or(DisconnectReason::ClosedLocally),
        None => run.await,
    };
    tracing::info!(peer = %name, %reason, "inbound connection closed");
    // The link may be newer than the connection.
    let link = link.or_else(|| shared.link_to_peer(inbound.peer.id));
    match (link, reason) {
        (Some(link), DisconnectReason::PeerShutdown) => link.peer_shut_down(),
        (Some(link), _) => link.probe(),
        (None, _) => {}
    }
}

/// Runs TLS, if configured, and the handshake on an inbound connection. If this node `is_shut_down`, it only
/// reports that to the peer. The caller sets the timeout.
pub(crate) async fn establish(
    context: &TransportContext,
    mut connection: Connection,
    is_shut_down: bool,
) -> Result<(PeerIdentity, FramedStream), HandshakeError> {
    let mut certificate = None;
    if let Some(tls) = &context.options.tls {
        let (encrypted, names) = tls.accept(connection).await?;
        connection = encrypted;
        certificate = Some(names);
    }
    let framed = FramedStream::new(connection, BytesMut::new());
    let mut framed = FramedStream { certificate, ..framed };
    if is_shut_down {
        send_shutdown(context, &mut framed).await;
        return Err(HandshakeError::ShuttingDown);
    }
    authenticate(context, framed, ConnectionSide::Acceptor).await
}

impl InboundConnection {
    /// Processes incoming frames until the connection ends.
    async fn read(
        self: &Arc<Self>,
        reader: &mut FrameReader<ReadHalf<Connection>>,
    ) -> DisconnectReason {
        let queued_bytes_max = self.shared.context.options.in_flight_bytes;
        let mut reassembler = Reassembler::new(self.request_max());
        let mut newest = [0; LANES];
        // Requests that wait for a free handler, queued so that urgent requests behind them can be read.
        let mut queue = VecDeque::<ReceivedMessage>::new();
        let mut queued_bytes = 0;
        loop {
            while self.limiter.has_capacity(Lane::Main)
                && let Some(request) = queue.pop_front()
            {
                queued_bytes -= request.payload.len() + OVERHEAD_BYTES;
                if let Err(reason) = self.handle(request) {
                    return reason;
                }
            }
            let is_full = queued_bytes > queued_bytes_max;
            self.keepalive.pause_reading(is_full);
            let frame = tokio::select! {
                biased;
                frame = reader.next(), if !is_full => frame,
                () = self.limiter.released.notified(), if !queue.is_empty() => continue,
            };
            let frame = match frame {
                Ok(frame) => frame,
                Err(error) => return error.into(),
            };
            if frame.header.kind != FrameType::Request {
                match self.keepalive.handle(&frame) {
                    Ok(()) => continue,
                    Err(reason) => return reason,
                }
            }
            if self.keepalive.is_closing() {
                continue;
            }
            let request = match reassembler.add(frame) {
                Ok(Some(request)) => request,
                Ok(None) => continue,
                Err(why) => return DisconnectReason::ProtocolViolation(why),
            };
            let lane = Lane::of(request.topic);
            let number = request.header.number;
            let before = std::mem::replace(&mut newest[lane.index()], number);
            if number <= before {
                let why = format!("request {number} after request {before}");
                return DisconnectReason::ProtocolViolation(why);
            }
            if lane == Lane::Urgent {
                if !self.limiter.has_capacity(lane) {
                    let why = "too many concurrent urgent requests".to_owned();
                    return DisconnectReason::ProtocolViolation(why);
                }
                if let Err(reason) = self.handle(request) {
                    return reason;
                }
            } else {
                queued_bytes += request.payload.len() + OVERHEAD_BYTES;
                queue.push_back(request);
            }
        }
    }

    fn handle(self: &Arc<Self>, request: ReceivedMessage) -> Result<(), DisconnectReason> {
        let ReceivedMessage { header, topic, payload } = request;
        let permit = self.limiter.acquire(Lane::of(topic));
        let responder = Responder::new(Arc::clone(self), topic, header.number, permit);
        let Some(handler) = self.shared.handler.get() else {
            responder.respond(Err("this node is starting".to_owned()));
            return Ok(());
        };
        let serve = || catch_unwind(AssertUnwindSafe(|| handler.serve(&self.peer, topic, payload)));
        let Some(serving) = self.fence.run_if_newest(self.id, serve) else {
            let why = "a newer connection of the peer has replaced this one";
            responder.respond(Err(why.to_owned()));
            return Err(DisconnectReason::ProtocolViolation(why.to_owned()));
        };
        // After a panic, dropping the responder reports the failure.
        if let Ok(serving) = serving {
            let serve = async move { responder.respond(serving.await) };
            self.shared.spawn_for(topic, "peer request", Box::pin(serve));
        }
        Ok(())
    }

    /// Queues a response, unless the connection is closed.
    pub(crate) fn respond(&self, message: OutgoingMessage<Permit>) {
        let mut responses = self.responses.lock();
        if responses.is_closed {
            return;
        }
        let position = responses.next;
        responses.next += 1;
        responses.send_queue.push(position, message);
        drop(responses);
        self.keepalive.wake.notify_one();
    }

    /// The limit for a request and a response, in bytes.
    pub(crate) fn request_max(&self) -> usize {
        self.shared.context.options.max_request
    }

    fn fill(&self, batch: &mut FrameBatch<Permit>) {
        self.responses.lock().send_queue.fill(batch, |_, _| true);
    }
}

catga_host::debug_fields!(InboundConnection { peer, .. });

/// Discards the queued responses, however the connection ends.
struct CloseOnDrop<'a>(&'a InboundConnection);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        let send_queue = {
            let mut responses = self.0.responses.lock();
            responses.is_closed = true;
            std::mem::replace(&mut responses.send_queue, SendQueue::new())
        };
        drop(send_queue);
        self.0.shared.remove_fence(self.0.peer.id, self.0.id);
    }
}
