use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use tokio::sync::Notify;

use crate::Topic;
use crate::connection::Permit;
use crate::frame::FrameType;
use crate::inbound_connection::InboundConnection;
use crate::lane::{Lane, message_bytes_max};
use crate::send_queue::OutgoingMessage;

/// Limits the concurrent requests of one peer that are not urgent.
const CONCURRENT_MAX: usize = 1024;

/// Limits the concurrent urgent requests of one peer, which normally has a handful.
const URGENT_MAX: usize = 4096;

/// Counts the requests of one peer, from the start of the handler to the last byte of the response.
#[derive(Debug, Default)]
pub(crate) struct RequestLimiter {
    normal: AtomicUsize,
    urgent: AtomicUsize,
    /// Notified when a request is completed.
    pub(crate) released: Notify,
}

/// Counts one request until it is dropped.
#[derive(Debug)]
pub(crate) struct RequestPermit {
    limiter: Arc<RequestLimiter>,
    lane: Lane,
}

impl RequestLimiter {
    /// True if [`acquire`](Self::acquire) is allowed. Only one task acquires, so the result stays valid.
    pub(crate) fn has_capacity(&self, lane: Lane) -> bool {
        let max = if lane == Lane::Urgent { URGENT_MAX } else { CONCURRENT_MAX };
        self.count(lane).load(Ordering::Acquire) < max
    }

    pub(crate) fn acquire(self: &Arc<Self>, lane: Lane) -> RequestPermit {
        self.count(lane).fetch_add(1, Ordering::AcqRel);
        RequestPermit { limiter: Arc::clone(self), lane }
    }

    fn count(&self, lane: Lane) -> &AtomicUsize {
        match lane {
            Lane::Urgent => &self.urgent,
            Lane::Main | Lane::Bulk => &self.normal,
        }
    }
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        self.limiter.count(self.lane).fetch_sub(1, Ordering::AcqRel);
        self.limiter.released.notify_one();
    }
}

/// Sends the response to one request. If it is dropped without one, as when the handler panics, it reports
/// that the request may have been executed.
pub(crate) struct Responder {
    connection: Arc<InboundConnection>,
    topic: Topic,
    number: u64,
    /// `None` once a response is sent.
    permit: Option<RequestPermit>,
}

impl Responder {
    pub(crate) fn new(
        connection: Arc<InboundConnection>,
        topic: Topic,
        number: u64,
        permit: RequestPermit,
    ) -> Self {
        Self { connection, topic, number, permit: Some(permit) }
    }

    pub(crate) fn respond(mut self, result: Result<Bytes, String>) {
        let max = message_bytes_max(self.topic, self.connection.request_max());
        match result {
            Ok(response) if response.len() <= max => {
                self.send(FrameType::Response, false, response)
            }
            Ok(response) => {
                let bytes = response.len();
                let why = format!("the response has {bytes} bytes, the limit is {max}");
                self.send(FrameType::Failure, true, why.into());
            }
            Err(mut why) => {
                why.truncate(why.floor_char_boundary(max));
                self.send(FrameType::Failure, false, why.into());
            }
        }
    }

    fn send(&mut self, kind: FrameType, maybe_executed: bool, payload: Bytes) {
        if let Some(permit) = self.permit.take().map(Permit::Response) {
            let topic = self.topic;
            let number = self.number;
            let chunks = vec![payload].into();
            let message = OutgoingMessage { kind, topic, maybe_executed, number, chunks, permit };
            self.connection.respond(message);
        }
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        let why = Bytes::from_static(b"the handler ended without a response");
        self.send(FrameType::Failure, true, why);
    }
}

catga_host::debug_fields!(Responder { number, .. });
